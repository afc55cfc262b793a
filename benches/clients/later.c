/* A library for LD_PRELOAD that puts the wall clock ahead by the number of seconds in the variable LATER_SECONDS. */

#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static time_t later_seconds;

__attribute__((constructor)) static void read_setting(void) {
    const char *text = getenv("LATER_SECONDS");
    later_seconds = text ? atol(text) : 0;
}

/* The system call is used directly, because dlsym() may allocate, and the allocator reads the clock. */
int clock_gettime(clockid_t clock, struct timespec *time) {
    int outcome = syscall(SYS_clock_gettime, clock, time);
    if (outcome == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        time->tv_sec += later_seconds;
    }
    return outcome;
}
