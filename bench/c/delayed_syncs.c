// Runs a command whose calls of fsync, fdatasync and syncfs each take longer by a delay. Calls of different threads overlap.
// A seccomp filter hands them to a child process, because a preloaded library would not see the raw system calls of Ottla.
// Writes with O_DSYNC are not delayed.
//
// Usage: delayed_syncs MICROSECONDS COMMAND...
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define CHECK(holds) ((holds) ? (void)0 : err(1, "%s", #holds))

enum { CALLS_MAX = 1024 };

// The calls that wait are those from `head` to `tail`. While the queue is full, further ones wait in the kernel.
static struct call {
    long due;
    __u64 id;
} queue[CALLS_MAX];
static unsigned long head, tail;

static long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000 + time.tv_nsec;
}

// ENOENT means that a signal has interrupted the call.
static void delay_calls(int listener, long delay) {
    CHECK(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && prctl(PR_SET_TIMERSLACK, 1) == 0);
    if (sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){1}) != 0) warn("busy cores will lengthen the delay");
    for (;;) {
        for (; head < tail && queue[head % CALLS_MAX].due <= now(); head++) {
            struct seccomp_notif_resp response = {.id = queue[head % CALLS_MAX].id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
            CHECK(ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response) == 0 || errno == ENOENT);
        }
        long left = head < tail ? queue[head % CALLS_MAX].due - now() : 0;
        struct pollfd input = {listener, tail - head < CALLS_MAX ? POLLIN : 0, 0};
        CHECK(ppoll(&input, 1, head < tail ? &(struct timespec){0, left > 0 ? left : 0} : NULL, NULL) >= 0);
        if (input.revents & POLLIN) {
            struct seccomp_notif call = {0};
            if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0) {
                queue[tail++ % CALLS_MAX] = (struct call){now() + delay, call.id};
            } else {
                CHECK(errno == ENOENT);
            }
        }
    }
}

int main(int count, char **arguments) {
    if (count < 3) errx(2, "usage: delayed_syncs MICROSECONDS COMMAND...");
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 3, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_syncfs, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    CHECK(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
    int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
    CHECK(listener >= 0);
    // The command keeps this process's id, by which the benchmark measures and ends it.
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) delay_calls(listener, atol(arguments[1]) * 1000);
    execvp(arguments[2], arguments + 2);
    err(1, "%s", arguments[2]);
}
