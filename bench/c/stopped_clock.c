// A preloaded library that stops the clocks of a node, so that none of its timers fires while callgrind counts.
// `instruction_counter.py` sends it commands of one byte, each of which is echoed once it is done.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/futex.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

// How often a thread whose timeout is over looks whether the clocks run again. Each look takes some dozen instructions.
enum { RECHECK_MS = 500 };

static atomic_bool is_stopped;
// This has the times of CLOCK_REALTIME and CLOCK_MONOTONIC, whose ids are 0 and 1.
static struct timespec stopped_at[2];
static long (*next_syscall)(long, ...);
static int commands;

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = next_syscall(SYS_clock_gettime, clock, time);
    if (is_stopped && (clock == CLOCK_REALTIME || clock == CLOCK_MONOTONIC)) {
        // A clock runs until it reaches its stop, so that it never goes back.
        struct timespec stop = stopped_at[clock];
        if (time->tv_sec > stop.tv_sec || (time->tv_sec == stop.tv_sec && time->tv_nsec > stop.tv_nsec)) *time = stop;
    }
    return result;
}

// Tokio waits for its timers here.
int epoll_wait(int epoll, struct epoll_event *events, int events_max, int timeout_ms) {
    int count = epoll_pwait(epoll, events, events_max, timeout_ms, NULL);
    while (count == 0 && timeout_ms > 0 && is_stopped) count = epoll_pwait(epoll, events, events_max, RECHECK_MS, NULL);
    return count;
}

// Rust's threads wait for their timers in a futex. This takes the place of `syscall`, which is declared as variadic.
long any_syscall(long, long, long, long, long, long, long) __asm__("syscall");
long any_syscall(long number, long first, long second, long third, long fourth, long fifth, long sixth) {
    static const struct timespec recheck = {.tv_nsec = RECHECK_MS * 1000000L};
    long result = next_syscall(number, first, second, third, fourth, fifth, sixth);
    while (number == SYS_futex && result < 0 && errno == ETIMEDOUT && is_stopped) {
        result = next_syscall(SYS_futex, first, FUTEX_WAIT | (second & FUTEX_PRIVATE_FLAG), third, &recheck);
    }
    return result;
}

static void stop_clocks(void) {
    for (clockid_t clock = CLOCK_REALTIME; clock <= CLOCK_MONOTONIC; clock++) {
        clock_gettime(clock, &stopped_at[clock]);
        stopped_at[clock].tv_sec += 1;
    }
    is_stopped = 1;
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &stopped_at[CLOCK_MONOTONIC], NULL) == EINTR) {}
}

static void *serve(void *unused) {
    sigset_t signals;
    sigfillset(&signals);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);

    for (;;) {
        char command;
        struct sockaddr_un sender;
        socklen_t length = sizeof sender;
        if (recvfrom(commands, &command, 1, 0, (struct sockaddr *)&sender, &length) != 1) return unused;

        switch (command) {
            case 's': stop_clocks(); CALLGRIND_START_INSTRUMENTATION; break;
            case 'z': CALLGRIND_ZERO_STATS; break;
            case 'd': CALLGRIND_DUMP_STATS; break;
            case 'r': CALLGRIND_STOP_INSTRUMENTATION; is_stopped = 0; break;
            default: abort();
        }
        sendto(commands, &command, 1, 0, (struct sockaddr *)&sender, length);
    }
}

__attribute__((constructor)) static void start(void) {
    next_syscall = dlsym(RTLD_NEXT, "syscall");

    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int name_bytes = 1 + sprintf(address.sun_path + 1, "stopped-clock-%d", getpid());
    commands = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    pthread_t thread;
    if (bind(commands, (struct sockaddr *)&address, offsetof(struct sockaddr_un, sun_path) + name_bytes) != 0 ||
        pthread_create(&thread, NULL, serve, NULL) != 0) {
        perror("the library that stops the clocks cannot listen for commands");
        abort();
    }
}
