// Delays each sync while the file that SLOW_DISK names exists, by at most as many tenths of a second as it has bytes.
// The first hard link of a table, as a checkpoint makes it, puts SLOW_DISK.next in the place of that file.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int delayed(const char *name, int file) {
    struct stat state;
    for (off_t waited = 0; stat(getenv("SLOW_DISK"), &state) == 0 && waited < state.st_size; waited++) {
        usleep(100000);
    }
    return ((int (*)(int))dlsym(RTLD_NEXT, name))(file);
}

int fsync(int file) { return delayed("fsync", file); }

int fdatasync(int file) { return delayed("fdatasync", file); }

int link(const char *from, const char *to) {
    char next[4096];
    if (strstr(from, ".sst") && snprintf(next, sizeof next, "%s.next", getenv("SLOW_DISK")) > 0) {
        rename(next, getenv("SLOW_DISK"));
    }
    return ((int (*)(const char *, const char *))dlsym(RTLD_NEXT, "link"))(from, to);
}
