/*
 * Injects disk and network faults into a server, as a library for LD_PRELOAD. Unlike a firewall, it needs no
 * privileges.
 *
 * A server sends messages only on connections that it has opened, so a link is cut by discarding what the server writes
 * to them. The stream then has a gap, and the first write after the partition resets the connection.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <sys/uio.h>
#include <unistd.h>

#include "controls.h"

#define REAL(name) ((__typeof__(name) *)dlsym(RTLD_NEXT, #name))

enum { MAX_DESCRIPTORS = 4096, FIRST_PEER_PORT = 7000, PEER_PORTS = 100, SLOTS = 10 };

static const volatile struct controls *controls;

static struct link {
    /* The destination's bit in `unreachable`, or 0 if the descriptor is not a connection to a peer port. */
    int32_t destination;
    bool has_gap;
} links[MAX_DESCRIPTORS];

__attribute__((constructor)) static void start(void) {
    controls = map_controls();
}

static struct link *link_of(int descriptor) {
    static _Thread_local struct link unused;
    return descriptor >= 0 && descriptor < MAX_DESCRIPTORS ? &links[descriptor] : &unused;
}

int connect(int socket, __CONST_SOCKADDR_ARG to, socklen_t length) {
    int offset = to.__sockaddr__->sa_family == AF_INET ? ntohs(to.__sockaddr_in__->sin_port) - FIRST_PEER_PORT : -1;
    *link_of(socket) = (struct link){.destination = offset >= 0 && offset < PEER_PORTS ? 1 << offset % SLOTS : 0};
    return REAL(connect)(socket, to, length);
}

int close(int descriptor) {
    *link_of(descriptor) = (struct link){0};
    return REAL(close)(descriptor);
}

ssize_t writev(int descriptor, const struct iovec *parts, int count) {
    struct link *link = link_of(descriptor);
    if (link->destination & controls->unreachable) {
        link->has_gap = true;
        ssize_t total = 0;
        for (int i = 0; i < count; i++) total += parts[i].iov_len;
        return total;
    }

    if (link->has_gap) shutdown(descriptor, SHUT_RDWR);
    return REAL(writev)(descriptor, parts, count);
}

/* Sleeps in steps, because a delay must not outlast the fault: the test then expects the disk to be healthy. */
static void wait_for_disk(void) {
    enum { STEP_MS = 10 };
    for (int waited_ms = 0; waited_ms < controls->disk_delay_ms; waited_ms += STEP_MS) usleep(1000 * STEP_MS);
}

int fdatasync(int file) {
    wait_for_disk();
    return REAL(fdatasync)(file);
}

ssize_t pwrite64(int file, const void *data, size_t length, off64_t offset) {
    if (fcntl(file, F_GETFL) & O_DSYNC) wait_for_disk();
    return REAL(pwrite64)(file, data, length, offset);
}
