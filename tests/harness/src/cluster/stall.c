// A library that a node preloads. Each sync waits while the file `UNDER_TEST_STALL` exists.

#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void wait_for_disk(void) {
    const char *file = getenv("UNDER_TEST_STALL");
    while (file && access(file, F_OK) == 0) {
        usleep(20000);
    }
}

int fsync(int descriptor) {
    wait_for_disk();
    return syscall(SYS_fsync, descriptor);
}

int fdatasync(int descriptor) {
    wait_for_disk();
    return syscall(SYS_fdatasync, descriptor);
}
