// Replaces each sync by a pause of PAUSE_MICROSECONDS, as if the process had a disk of its own. Nothing is durable.
#include <unistd.h>

int fsync(int file) {
    usleep(PAUSE_MICROSECONDS);
    return 0;
}

int fdatasync(int file) { return fsync(file); }
