/* Lets the clock of a process be $CLOCK_AHEAD seconds ahead. If there is a file $CLOCK_FILE, its
   first eight bytes are this number, and changing them sets the clocks of all running processes. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static long constant;
static const volatile long *ahead = &constant;

__attribute__((constructor)) static void find(void) {
    const char *seconds = getenv("CLOCK_AHEAD"), *path = getenv("CLOCK_FILE");
    if (seconds)
        constant = atol(seconds);
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return;
    void *shared = mmap(NULL, sizeof *ahead, PROT_READ, MAP_SHARED, file, 0);
    if (shared != MAP_FAILED)
        ahead = shared;
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real)
        *(void **)&real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, now);
    if (clock == CLOCK_REALTIME)
        now->tv_sec += *ahead;
    return result;
}
