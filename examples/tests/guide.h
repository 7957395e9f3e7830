// What the snippets of docs/c-guide.md use and do not declare.
#define _GNU_SOURCE
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <raft/raft.h>

typedef struct sqlite3 sqlite3;
const char *sqlite3_errmsg(sqlite3 *database);
bool run(sqlite3 *database, const char *sql);
bool write_dump(void *snapshot, const char *path);
bool load_dump(void *user, const char *path);
bool apply_all(sqlite3 *database, const raft_command *commands, size_t count, raft_results *results);

extern raft_config *config;
extern raft_group *group;
extern raft_error *error;
extern const raft_member *members;
extern const uint8_t *data;
extern size_t length;
extern uint64_t number_in_database;
