/*
 * Sets the calendar clock of the process it is preloaded into: to the real one plus as many
 * milliseconds as the file named by HOLDFAST_CLOCK_OFFSET holds, as eight bytes that may change at
 * any moment. The monotonic clock stays. It allocates nothing, so that it works before the
 * program's allocator does.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *offset;

__attribute__((constructor)) static void begin(void) {
  const char *path = getenv("HOLDFAST_CLOCK_OFFSET");
  if (!path) return;
  int file = open(path, O_RDONLY);
  if (file < 0) return;
  void *at = mmap(0, 8, PROT_READ, MAP_SHARED, file, 0);
  close(file);
  if (at != MAP_FAILED) offset = at;
}

static int is_calendar(clockid_t clock) {
  return clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
}

static void shift(struct timespec *at, int64_t ms) {
  int64_t ns = at->tv_nsec + ms % 1000 * 1000000;
  at->tv_sec += ms / 1000 + (ns >= 1000000000) - (ns < 0);
  at->tv_nsec = ns - 1000000000 * ((ns >= 1000000000) - (ns < 0));
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  long failed = syscall(SYS_clock_gettime, clock, now);
  if (failed || !offset || !is_calendar(clock)) return (int)failed;
  shift(now, *offset);
  return 0;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
  (void)zone;
  struct timespec exact;
  if (clock_gettime(CLOCK_REALTIME, &exact)) return -1;
  now->tv_sec = exact.tv_sec;
  now->tv_usec = exact.tv_nsec / 1000;
  return 0;
}

time_t time(time_t *at) {
  struct timespec exact;
  clock_gettime(CLOCK_REALTIME, &exact);
  if (at) *at = exact.tv_sec;
  return exact.tv_sec;
}

/*
 * The kernel compares a deadline with the real clock, so the timers of MySQL and MongoDB would be
 * late by the offset. A condition's clock cannot be read, but no machine has been up for 31 years.
 */
int pthread_cond_timedwait(pthread_cond_t *restrict condition, pthread_mutex_t *restrict mutex,
                           const struct timespec *restrict deadline) {
  struct timespec real = *deadline;
  clockid_t clock = real.tv_sec > 1000000000 ? CLOCK_REALTIME : CLOCK_MONOTONIC;
  if (offset && is_calendar(clock) && real.tv_sec < INT64_MAX / 2) shift(&real, -*offset);
  return pthread_cond_clockwait(condition, mutex, clock, &real);
}
