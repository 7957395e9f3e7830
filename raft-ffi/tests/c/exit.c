/* A program closes its server in an exit handler. The variables of its thread are gone by then, but callbacks still work. */
#include "support.h"

enum { PROPOSALS = 10 };

static journal j;
static raft_server *server;

static void close_server(void) {
    OK(raft_server_close(server, &error));
    CHECK(j.completed == PROPOSALS);
    OK(raft_server_free(server, &error));
    CHECK(j.destroyed == 1);
}

int main(void) {
    raft_config *config = config_of(1);
    raft_proposal proposals[PROPOSALS] = {{0}};

    journal_init(&j);
    OK(raft_config_set(config, "dispatch", "host", &error));
    OK(raft_server_open(config, &server, &error));
    raft_config_free(config);
    raft_group *group = start_group(server, 1, &j);
    while (j.role != RAFT_ROLE_LEADER) OK(raft_server_dispatch(server, 0, -1, LIMIT_SECONDS * 1000, NULL, &error));
    for (size_t i = 0; i < PROPOSALS; i++) {
        proposals[i].tag = i;
        proposals[i].data = (const uint8_t *)"x";
        proposals[i].length = 1;
    }
    OK(raft_group_propose_submit(group, proposals, PROPOSALS, sizeof(raft_proposal), -1, &error));
    CHECK(atexit(close_server) == 0);
    return 0;
}
