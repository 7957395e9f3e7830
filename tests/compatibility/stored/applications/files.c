// A state machine whose snapshots contain files, which Python cannot write. files.py loads it as a shared library.
//
// The state is the directory "state" and a count of commands. The command "NAME TEXT" appends TEXT to a file.
#define _POSIX_C_SOURCE 200809L
#include <stdio.h>
#include <string.h>
#include <raft/admin.h>
#include <raft/snapshot.h>

enum { TIMEOUT_MS = 60000 };

static raft_config *config;
static raft_server *server;
static raft_group *group;
static raft_error *error;
int files_commands;

static size_t apply(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
    for (size_t i = 0; i < count; i++) {
        const char *name = (const char *)commands[i].data;
        const char *text = (const char *)memchr(name, ' ', commands[i].length) + 1;
        char path[256];
        snprintf(path, sizeof path, "state/%.*s", (int)(text - name - 1), name);

        FILE *file = fopen(path, "ab");
        if (file == NULL) return i;
        fwrite(text, 1, commands[i].length - (size_t)(text - name), file);
        if (fclose(file) != 0) return i;
        files_commands++;
    }
    return count;
}

// The state is not copied, because no commands arrive while a fixture's snapshot is being taken.
static int32_t snapshot_begin(void *user, void **snapshot) {
    return 0;
}

static void snapshot_release(void *user, void *snapshot) {}

static int32_t snapshot_write(void *user, void *snapshot, uint8_t *buffer, size_t size, size_t *written, bool *done) {
    *written = (size_t)snprintf((char *)buffer, size, "%d", files_commands);
    *done = true;
    return 0;
}

static int32_t snapshot_files(void *user, void *snapshot, raft_snapshot_files *files) {
    return raft_snapshot_files_add(files, "database", "state");
}

static int32_t restore(void *user, raft_snapshot_reader *reader) {
    char count[16] = "", path[4096];
    size_t length;
    const char *directory;
    if (raft_snapshot_reader_read(reader, count, sizeof count - 1, &length) != RAFT_OK) return 1;
    if (raft_snapshot_reader_directory(reader, &directory) != RAFT_OK || directory == NULL) return 1;

    snprintf(path, sizeof path, "%s/database", directory);
    return sscanf(count, "%d", &files_commands) != 1 || rename("state", "replaced") != 0 || rename(path, "state") != 0;
}

// Each of the following functions returns an error message, or NULL on success.
static const char *message(int32_t status) {
    return status == RAFT_OK ? NULL : raft_error_message(error);
}

const char *files_configure(const char *cluster, const char *directory, const char *address) {
    return message(raft_config_new(cluster, 1, directory, address, &config, &error));
}

const char *files_set(const char *name, const char *value) {
    return message(raft_config_set(config, name, value, &error));
}

// `new_address` is the address with which to bootstrap the group, or empty to restart it.
const char *files_start(const char *new_address) {
    int32_t status = raft_server_open(config, &server, &error);
    if (status != RAFT_OK) return message(status);

    raft_member member = {.id = 1, .address = new_address};
    raft_group_options options = {RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_RESTART};
    if (*new_address != '\0') {
        options.mode = RAFT_START_BOOTSTRAP;
        options.members = &member;
        options.member_count = 1;
    }

    raft_state_machine machine = {
        RAFT_STATE_MACHINE_INIT,
        .apply = apply,
        .snapshot_begin = snapshot_begin,
        .snapshot_write = snapshot_write,
        .snapshot_files = snapshot_files,
        .snapshot_release = snapshot_release,
        .restore = restore,
    };
    return message(raft_server_start_group(server, &options, &machine, &group, &error));
}

const char *files_write(const char *command) {
    return message(raft_group_propose(group, command, strlen(command), TIMEOUT_MS, NULL, &error));
}

const char *files_read_barrier(void) {
    return message(raft_group_read_barrier(group, RAFT_READ_LINEARIZABLE, 0, TIMEOUT_MS, NULL, &error));
}

const char *files_close(void) {
    return message(raft_server_close(server, &error));
}
