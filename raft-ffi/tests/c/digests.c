/* Consistency checks on three in-process servers. A server whose state has diverged stops, and the others continue. */
#include "support.h"

/* Runs a consistency check on the leader, retrying on failure. */
static raft_consistency_check *check_consistency(int64_t timeout_ms) {
    for (;;) {
        raft_consistency_check *check = NULL;
        raft_error *error = NULL;
        int32_t status = raft_group_check_consistency(groups[find_leader()], timeout_ms, &check, &error);
        if (status == RAFT_OK) {
            CHECK(check != NULL && error == NULL);
            return check;
        }
        /* A short timeout may not leave enough time to commit the result. */
        bool is_unknown = status == RAFT_ERR_CONTACT_LOST || status == RAFT_ERR_TIMEOUT;
        CHECK(check == NULL && (raft_status_retriable(raft_error_code(error)) || is_unknown));
        raft_error_free(error);
    }
}

static void set_skew(uint64_t id, uint64_t skew) {
    CHECK(pthread_mutex_lock(&journals[id].lock) == 0);
    journals[id].skew = skew;
    CHECK(pthread_mutex_unlock(&journals[id].lock) == 0);
}

int main(void) {
    for (uint64_t id = 1; id <= 3; id++) {
        start_server(id);
        /* An automatic check could find a skew before the requested one does. */
        const raft_setting setting = {"consistency_check_interval_ms", "off"};
        OK(raft_server_set(servers[id], &setting, 1, &error));
    }
    uint64_t leader = find_leader();
    propose_text(groups[leader], "some state");
    raft_consistency_check *none = NULL;
    FAILS(RAFT_ERR_BUSY, raft_group_last_consistency_check(groups[leader], &none, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_check_consistency(groups[leader], -2, &none, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_check_consistency(groups[leader], -1, NULL, &error));
    CHECK(raft_consistency_check_index(NULL) == 0 && raft_consistency_check_count(NULL) == 0);
    raft_consistency_check_free(NULL);

    /* Healthy replicas agree. */
    raft_consistency_check *check = check_consistency(-1);
    CHECK(raft_consistency_check_result(check) == RAFT_CHECK_AGREED);
    uint64_t index = raft_consistency_check_index(check);
    CHECK(index > 0 && raft_consistency_check_count(check) == 3);
    const raft_replica_digest *first = raft_consistency_check_at(check, 0);
    for (uint64_t id = 1; id <= 3; id++) {
        const raft_replica_digest *replica = raft_consistency_check_at(check, id - 1);
        CHECK(replica->server == id && replica->answer == RAFT_DIGEST_GIVEN && replica->differs == 0);
        CHECK(memcmp(replica->digest, first->digest, RAFT_DIGEST_BYTES) == 0);
        CHECK(replica->sessions == first->sessions && replica->reserved0 == 0);
    }
    raft_consistency_check_free(check);

    /* Submit the check asynchronously. The result is available once the request completes. */
    leader = find_leader();
    size_t before = journals[leader].completed;
    OK(raft_group_check_consistency_submit(groups[leader], 77, 5000, &error));
    WAIT(&journals[leader], journals[leader].completed > before);
    const raft_completion *completion = &journals[leader].completions[before];
    if (completion->status == RAFT_OK) {
        CHECK(completion->tag == 77 && completion->outcome == RAFT_OUTCOME_APPLIED && completion->index > index &&
              completion->revision == 0);
        OK(raft_group_last_consistency_check(groups[leader], &check, &error));
        CHECK(raft_consistency_check_index(check) == completion->index);
        raft_consistency_check_free(check);
        raft_group_info info = group_info(groups[leader]);
        CHECK(info.digest_index == completion->index && info.check_result == RAFT_CHECK_AGREED &&
              info.diverged_index == 0);
    }

    /* A replica whose callback fails has no digest. */
    uint64_t unable = find_leader() % 3 + 1;
    set_skew(unable, 1);
    check = check_consistency(-1);
    CHECK(raft_consistency_check_result(check) == RAFT_CHECK_AGREED);
    CHECK(raft_consistency_check_at(check, unable - 1)->answer == RAFT_DIGEST_UNABLE);
    raft_consistency_check_free(check);
    set_skew(unable, 0);

    /* The leader's own state differs: its group stops, and all servers are notified. */
    uint64_t odd = find_leader();
    set_skew(odd, 1000);
    check = check_consistency(-1);
    index = raft_consistency_check_index(check);
    CHECK(raft_consistency_check_result(check) == RAFT_CHECK_DIVERGED);
    for (uint64_t id = 1; id <= 3; id++) CHECK(raft_consistency_check_at(check, id - 1)->differs == (id == odd));
    raft_consistency_check_free(check);
    WAIT(&journals[odd], journals[odd].stopped);
    CHECK(strstr(journals[odd].reason, "differs from the majority") != NULL);
    raft_group_info info = group_info(groups[odd]);
    CHECK(info.stopped == 1 && info.diverged_index == index && info.digest_index == index);
    CHECK(info.check_result == RAFT_CHECK_DIVERGED);
    for (uint64_t id = 1; id <= 3; id++) WAIT(&journals[id], journals[id].diverged_index == index);

    /* Another server has become the leader. */
    leader = find_leader();
    CHECK(leader != odd);
    propose_text(groups[leader], ", and more");
    /* The stopped server never responds, and a slow one may not respond in time. */
    while (raft_consistency_check_result(check = check_consistency(200)) == RAFT_CHECK_UNDECIDED) {
        raft_consistency_check_free(check);
    }
    CHECK(raft_consistency_check_result(check) == RAFT_CHECK_AGREED);
    CHECK(raft_consistency_check_at(check, odd - 1)->answer == RAFT_DIGEST_MISSING);
    raft_consistency_check_free(check);
    for (uint64_t id = 1; id <= 3; id++) stop_server(id);
    return 0;
}
