/* Makes the monotonic clock of the engine's thread follow the work of that thread. It is loaded with LD_PRELOAD.
 *
 * Batches and flushes follow the clock, so a server that callgrind slows down would flush far too often. This clock
 * advances by a fixed step whenever it is read, and only very slowly in between.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>

#define STEP_NS 20000
#define SLOWDOWN 1000
#define NS_PER_SECOND 1000000000LL

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static __thread long long first_ns, readings;
static __thread int is_engine;

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!real_clock_gettime) real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    int failed = real_clock_gettime(clock, time);
    if (failed || clock != CLOCK_MONOTONIC) return failed;

    long long now_ns = time->tv_sec * NS_PER_SECOND + time->tv_nsec;
    if (readings == 0) {
        char name[16] = "";
        prctl(PR_GET_NAME, name);
        is_engine = strcmp(name, "lh-engine") == 0;
        first_ns = now_ns;
    }
    readings++;
    if (is_engine) {
        now_ns = first_ns + (now_ns - first_ns) / SLOWDOWN + readings * STEP_NS;
        time->tv_sec = now_ns / NS_PER_SECOND;
        time->tv_nsec = now_ns % NS_PER_SECOND;
    }
    return 0;
}
