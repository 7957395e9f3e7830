/* Assertions for the C programs in this folder. */
#include <stdio.h>
#include <stdlib.h>
#include <raft/raft.h>

static raft_error *error;

static void check(bool holds, int line, const char *what) {
    if (holds) return;
    fprintf(stderr, "line %d: %s: %s\n", line, what, error == NULL ? "false" : raft_error_message(error));
    exit(1);
}

#define CHECK(condition) check(condition, __LINE__, #condition)
#define OK(call) check((call) == RAFT_OK, __LINE__, #call)
