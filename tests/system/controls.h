/* The faults of one server. The test writes this struct to the file named by CONTROLS; see also `Controls` in
 * services.py. */
#ifndef CONTROLS_H
#define CONTROLS_H

#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>

struct controls {
    int32_t disk_delay_ms;
    /* Bit N is set if messages to the server in slot N are lost. */
    int32_t unreachable;
    int32_t apply_delay_ms;
    int32_t restore_delay_ms;
    int32_t is_hung;
    int32_t is_failing;
};

static const volatile struct controls *map_controls(void) {
    void *mapped = mmap(NULL, sizeof(struct controls), PROT_READ, MAP_SHARED, open(getenv("CONTROLS"), O_RDONLY), 0);
    if (mapped == MAP_FAILED) abort();
    return (const volatile struct controls *)mapped;
}

#endif
