// Declarations that the C fragments in the documentation rely on.
#define _GNU_SOURCE
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <raft/unstable/bindings.h>
#include <raft/evaluate.h>
#include <raft/unstable/simulator.h>

typedef struct sqlite3 sqlite3;
const char *sqlite3_errmsg(sqlite3 *database);
bool run(sqlite3 *database, const char *sql);
bool write_dump(void *snapshot, const char *path);
bool load_dump(void *user, const char *path);
bool apply_all(sqlite3 *database, const raft_command *commands, size_t count, raft_apply_results *results);
int32_t new_state_machine(void *user, raft_state_machine *machine);

extern raft_config *config;
extern raft_group *group;
extern raft_error *error;
extern const raft_member *members;
extern raft_kv *client;
extern const raft_item *item;
extern const uint8_t *data, *value;
extern size_t length;
extern uint64_t stored_revision;

/* Defined in the C guide. */
const uint8_t *encode(int64_t number, uint8_t bytes[8]);
int64_t decode(const uint8_t bytes[8]);
