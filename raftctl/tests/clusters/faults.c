/*
 * Simulates a stalled disk and a wrong clock when loaded with LD_PRELOAD. Writes to log segments block for as long as a
 * file named "stall" exists next to the data directory. The time of day is a day ahead for as long as a file named
 * "tomorrow" exists in the working directory. If RAFT_TEST_LOG_WRITES is set, the process exits after that many writes
 * to log segments. RAFT_TEST_SYNCS does the same for calls of fsync.
 */

#define _GNU_SOURCE
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset) {
    char link[32], path[PATH_MAX] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    char *name = readlink(link, path, sizeof path - 1) > 0 ? strstr(path, "/segment-") : NULL;
    if (name != NULL) {
        static atomic_int writes;
        const char *max_writes = getenv("RAFT_TEST_LOG_WRITES");
        if (max_writes != NULL && writes++ == atoi(max_writes)) {
            _exit(9);
        }

        strcpy(name, "/../stall");
        while (access(path, F_OK) == 0) {
            usleep(10000);
        }
    }
    return syscall(SYS_pwrite64, fd, bytes, length, offset);
}

int fsync(int fd) {
    static atomic_int syncs;
    const char *max_syncs = getenv("RAFT_TEST_SYNCS");
    if (max_syncs != NULL && syncs++ == atoi(max_syncs)) {
        _exit(9);
    }
    return (int)syscall(SYS_fsync, fd);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && access("tomorrow", F_OK) == 0) {
        time->tv_sec += 24 * 3600;
    }
    return result;
}
