// A network link with a delay, for kernels without netem. It makes a TUN device, and returns each IPv4 packet after the delay
// with its source and destination swapped. So a connection to any other address of the device's subnet reaches this host, and
// TCP's windows meet a real round trip.
//
// Usage: delayed_link DEVICE MICROSECONDS, for each direction. It prints a line once the device exists, and ends with its parent.
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <linux/virtio_net.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define CHECK(holds) ((holds) ? (void)0 : err(1, "%s", #holds))

enum { IP_AT = sizeof(struct virtio_net_hdr), SOURCE_AT = IP_AT + 12, DESTINATION_AT = IP_AT + 16, PACKETS_MAX = 1024 };

// The packets on their way are those from `head` to `tail`. While the queue is full, further ones wait in the device.
static struct packet {
    long due, length;
    unsigned char bytes[IP_AT + (64 << 10)];
} queue[PACKETS_MAX];
static unsigned long head, tail;

static long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000 + time.tv_nsec;
}

// The swap changes no checksum.
static void swap_addresses(unsigned char *bytes) {
    unsigned char source[4];
    memcpy(source, bytes + SOURCE_AT, 4);
    memcpy(bytes + SOURCE_AT, bytes + DESTINATION_AT, 4);
    memcpy(bytes + DESTINATION_AT, source, 4);
}

int main(int count, char **arguments) {
    if (count != 3) errx(2, "usage: delayed_link DEVICE MICROSECONDS");
    long delay = atol(arguments[2]) * 1000;
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
    strncpy(request.ifr_name, arguments[1], IFNAMSIZ - 1);
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    CHECK(device >= 0 && ioctl(device, TUNSETIFF, &request) == 0);
    // With these offloads the kernel hands over up to 64 KiB at once, as it does to a network card.
    CHECK(ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4) == 0);
    CHECK(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && prctl(PR_SET_TIMERSLACK, 1) == 0);
    if (sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){1}) != 0) warn("busy cores will lengthen the delay");
    CHECK(puts("ready") >= 0 && fflush(stdout) == 0);
    for (;;) {
        for (struct packet *first; head < tail && (first = &queue[head % PACKETS_MAX])->due <= now(); head++) {
            CHECK(write(device, first->bytes, first->length) == first->length);
        }
        if (head == tail) head = tail = 0;  // The first buffers are the likeliest to be in the processor's cache.
        long left = head < tail ? queue[head % PACKETS_MAX].due - now() : 0;
        struct pollfd input = {device, tail - head < PACKETS_MAX ? POLLIN : 0, 0};
        CHECK(ppoll(&input, 1, head < tail ? &(struct timespec){0, left > 0 ? left : 0} : NULL, NULL) >= 0);
        while (input.revents && tail - head < PACKETS_MAX) {
            struct packet *last = &queue[tail % PACKETS_MAX];
            if ((last->length = read(device, last->bytes, sizeof last->bytes)) < 0) {
                CHECK(errno == EAGAIN);
                break;
            }
            if (last->bytes[IP_AT] >> 4 != 4) continue;
            swap_addresses(last->bytes);
            last->due = now() + delay;
            tail++;
        }
    }
}
