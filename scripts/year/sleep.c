// A library that a node preloads. The length of the file `UNDER_TEST_SLEEP` is the number of seconds that its machine has slept.

#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    const char *file = getenv("UNDER_TEST_SLEEP");
    struct stat status;

    // The monotonic clock stands still during a sleep.
    int counts_sleep = clock == CLOCK_REALTIME || clock == CLOCK_BOOTTIME;
    if (result == 0 && counts_sleep && file && stat(file, &status) == 0) {
        time->tv_sec += status.st_size;
    }
    return result;
}
