// Preloaded into a server to add DELAY_MICROS to each of its fsyncs.
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int file) {
    usleep(DELAY_MICROS);
    return syscall(call, file);
}

int fsync(int file) { return delayed(SYS_fsync, file); }

int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
