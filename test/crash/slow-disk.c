// Preloaded into a gateway by slow-disk.test.ts, on Linux. It stands between every flush and the disk, also SQLite's own, and
// follows the files in the directory $SLOW_DISK:
//
//   slow      each flush takes 60 ms more
//   stalled   flushes wait until this file is gone, and create `waiting`
//   broken    flushes fail
//
// A flush on the main thread appends a byte to `held`.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int open_file(const char *name, int flags) {
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s/%s", getenv("SLOW_DISK"), name);
  return open(path, flags | O_CLOEXEC, 0600);
}

static int is(const char *name) {
  int file = open_file(name, O_RDONLY);
  return file >= 0 && close(file) == 0;
}

static void note(const char *name) {
  int file = open_file(name, O_WRONLY | O_CREAT | O_APPEND);
  if (write(file, ".", 1) != 1) abort();
  close(file);
}

static int flush(long call, int descriptor) {
  if (syscall(SYS_gettid) == getpid()) note("held");
  if (is("slow")) usleep(60000);
  if (is("stalled")) note("waiting");
  while (is("stalled")) usleep(5000);
  if (!is("broken")) return syscall(call, descriptor);
  errno = EIO;
  return -1;
}

int fsync(int descriptor) { return flush(SYS_fsync, descriptor); }
int fdatasync(int descriptor) { return flush(SYS_fdatasync, descriptor); }
