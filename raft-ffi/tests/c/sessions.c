/* Sessions: a repeated command is applied once, also after a restart, and has the first result. */
#include "support.h"

static raft_group *group;
static uint64_t session;

/* The result of a waiting call: the length of the journal's text, and the revision of the command. */
typedef struct answer {
    uint64_t length;
    uint64_t revision;
} answer;

static raft_proposal proposal_of(uint64_t sequence, const char *text) {
    return (raft_proposal){.data = (const uint8_t *)text,
                           .length = strlen(text),
                           .session = session,
                           .sequence = sequence,
                           .lowest_outstanding = 1};
}

static answer propose(raft_proposal proposal) {
    raft_result *result = NULL;
    answer a;
    OK(raft_group_propose_in_session(group, &proposal, sizeof(raft_proposal), -1, &result, &error));
    CHECK(raft_result_length(result) == sizeof a.length);
    memcpy(&a.length, raft_result_data(result), sizeof a.length);
    a.revision = raft_result_revision(result);
    raft_result_free(result);
    return a;
}

/* Checks that the proposal ends without a result, with this status and this outcome. */
static void ends(raft_proposal proposal, int32_t status, uint32_t outcome) {
    raft_error *error = NULL;
    CHECK(raft_group_propose_in_session(group, &proposal, sizeof(raft_proposal), -1, NULL, &error) == status);
    CHECK(raft_error_outcome(error) == outcome && !raft_status_retriable(raft_error_code(error)));
    raft_error_free(error);
}

static void is_same(answer one, answer other) {
    CHECK(one.length == other.length && one.revision == other.revision);
}

/* Invalid calls. */
static void misuse(void) {
    raft_proposal proposal = proposal_of(1, "x");
    FAILS(RAFT_ERR_ARGUMENT, raft_group_open_session(group, -1, NULL, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose_in_session(group, NULL, sizeof(raft_proposal), -1, NULL, &error));
    proposal.session = 0;
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose_in_session(group, &proposal, sizeof(raft_proposal), -1, NULL, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose_submit(group, &proposal, 1, sizeof(raft_proposal), -1, &error));
    proposal = proposal_of(1, "x");
    proposal.length = 8388609;
    FAILS(RAFT_ERR_TOO_LARGE, raft_group_propose_in_session(group, &proposal, sizeof(raft_proposal), -1, NULL, &error));

    /* Invalid session keys. The valid proposals in the same array are not accepted either. */
    raft_proposal wrong[4] = {proposal_of(0, "x"), proposal_of(5, "x"), proposal_of(5, "x"), proposal_of(1025, "x")};
    wrong[1].lowest_outstanding = 0;
    wrong[2].lowest_outstanding = 6;
    for (size_t i = 0; i < 4; i++) {
        raft_proposal proposals[2] = {proposal_of(2, "two"), wrong[i]};
        FAILS(RAFT_ERR_SEQUENCE, raft_group_propose_in_session(group, &wrong[i], sizeof(raft_proposal), -1, NULL, &error));
        FAILS(RAFT_ERR_SEQUENCE, raft_group_propose_submit(group, proposals, 2, sizeof(raft_proposal), -1, &error));
    }
    uint64_t none = 1;
    FAILS(RAFT_ERR_HANDLE, raft_group_open_session(NULL, -1, &none, &error));
    CHECK(none == 0);
    FAILS(RAFT_ERR_HANDLE, raft_group_renew_session_submit(NULL, 1, session, -1, &error));
}

/* One array with commands of the session, a repeated one, and one without a session. */
static void in_arrays(journal *j, answer first) {
    raft_proposal proposals[4] = {proposal_of(1, "one"), proposal_of(2, "two"), proposal_of(2, "two"), text_proposal(13, "!")};
    for (uint64_t i = 0; i < 3; i++) proposals[i].tag = 10 + i;
    OK(raft_group_propose_submit(group, proposals, 4, sizeof(raft_proposal), -1, &error));
    WAIT(j, j->completed == 4);
    CHECK(j->completions[0].revision == first.revision && j->results[0] == first.length);
    CHECK(j->completions[1].status == RAFT_OK && j->completions[2].status == RAFT_OK);
    CHECK(j->completions[1].revision == j->completions[2].revision && j->results[1] == j->results[2]);
    CHECK(strcmp(j->text, "onetwo!") == 0);

    OK(raft_group_open_session_submit(group, 20, -1, &error));
    OK(raft_group_renew_session_submit(group, 21, session, -1, &error));
    WAIT(j, j->completed == 6);
    uint64_t other = j->results[4];
    CHECK(j->completions[4].outcome == RAFT_OUTCOME_APPLIED && other != session);
    OK(raft_group_close_session_submit(group, 22, other, -1, &error));
    OK(raft_group_renew_session_submit(group, 23, other, -1, &error));
    WAIT(j, j->completed == 8);
    CHECK(j->completions[6].outcome == RAFT_OUTCOME_APPLIED);
    CHECK(j->completions[7].status == RAFT_ERR_SESSION_EXPIRED && j->completions[7].outcome == RAFT_OUTCOME_UNKNOWN);
}

int main(void) {
    journal first, second;
    raft_server *server = open_server(1);
    group = start_group(server, 1, &first);
    WAIT(&first, first.role == RAFT_ROLE_LEADER && first.bootstrapped);
    OK(raft_group_open_session(group, -1, &session, &error));
    CHECK(session != 0);
    answer one = propose(proposal_of(1, "one"));
    is_same(propose(proposal_of(1, "one")), one);
    CHECK(one.length == 3);
    misuse();
    in_arrays(&first, one);

    /* The sessions are restored from a snapshot, and from the log after it. */
    OK(raft_group_snapshot(group, -1, NULL, &error));
    answer three = propose(proposal_of(3, "three"));
    OK(raft_server_free(server, &error));
    journal_end(&first);
    server = open_server(1);
    group = start_group(server, 1, &second);
    WAIT(&second, second.role == RAFT_ROLE_LEADER);
    is_same(propose(proposal_of(1, "one")), one);
    is_same(propose(proposal_of(3, "three")), three);
    CHECK(second.restored == 1 && strcmp(second.text, "onetwo!three") == 0);

    /* A result that the client has confirmed is forgotten. After the session has ended, no command is applied. */
    raft_proposal four = proposal_of(4, "four");
    four.lowest_outstanding = 2;
    propose(four);
    ends(proposal_of(1, "one"), RAFT_ERR_REPLY_FORGOTTEN, RAFT_OUTCOME_APPLIED);
    raft_proposal six = proposal_of(6, "six");
    six.lowest_outstanding = 6;
    propose(six);
    ends(proposal_of(5, "five"), RAFT_ERR_ABANDONED, RAFT_OUTCOME_NOT_APPLIED);
    OK(raft_group_renew_session(group, session, -1, &error));
    OK(raft_group_close_session(group, session, -1, &error));
    OK(raft_group_close_session(group, session, -1, &error));
    FAILS(RAFT_ERR_SESSION_EXPIRED, raft_group_renew_session(group, session, -1, &error));
    FAILS(RAFT_ERR_SESSION_EXPIRED, raft_group_propose_in_session(group, &four, sizeof(raft_proposal), -1, NULL, &error));
    CHECK(strcmp(second.text, "onetwo!threefoursix") == 0);
    OK(raft_server_free(server, &error));
    journal_end(&second);
    return 0;
}
