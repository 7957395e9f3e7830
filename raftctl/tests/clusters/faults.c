/*
 * Simulates a stalled disk and a wrong clock when loaded with LD_PRELOAD. Writes to log segments block for as long as a
 * file named "stall" exists next to the data directory. The time of day is a day ahead for as long as a file named
 * "tomorrow" exists in the working directory.
 */

#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset) {
    char link[32], path[PATH_MAX] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    char *name = readlink(link, path, sizeof path - 1) > 0 ? strstr(path, "/segment-") : NULL;
    if (name != NULL) {
        strcpy(name, "/../stall");
        while (access(path, F_OK) == 0) {
            usleep(10000);
        }
    }
    return syscall(SYS_pwrite64, fd, bytes, length, offset);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && access("tomorrow", F_OK) == 0) {
        time->tv_sec += 24 * 3600;
    }
    return result;
}
