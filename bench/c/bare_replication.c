// The least that three replicas cost. A leader receives blocks from a loopback socket, computes their CRC-32C, forwards them to
// two followers, writes each to a preallocated file and syncs it. The followers do the same, but forward nothing.
//
// Usage: bare_replication DIRECTORY MIB direct|cached. It prints the CPU seconds of the three replicas, without the sender's.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#ifdef __aarch64__
#include <arm_acle.h>
#define crc32c_step __crc32cd
#else
#include <nmmintrin.h>
#define crc32c_step _mm_crc32_u64
#endif

#define CHECK(holds) ((holds) ? (void)0 : err(1, "%s", #holds))

enum { BLOCK_BYTES = 256 << 10, BLOCK_WORDS = BLOCK_BYTES / 8, REPLICAS = 3 };

struct replica {
    int input, file, outputs[REPLICAS - 1], output_count;
    double cpu_seconds;
};

static long blocks;
static uint64_t sent[BLOCK_WORDS], sent_checksum;

// Each quarter of a block has its own CRC, so that the processor overlaps them as it does in a tuned library.
static uint64_t checksum(const uint64_t *block) {
    enum { QUARTER = BLOCK_WORDS / 4 };
    uint64_t a = 0, b = 0, c = 0, d = 0;
    for (int at = 0; at < QUARTER; at++) {
        a = crc32c_step(a, block[at]);
        b = crc32c_step(b, block[at + QUARTER]);
        c = crc32c_step(c, block[at + 2 * QUARTER]);
        d = crc32c_step(d, block[at + 3 * QUARTER]);
    }
    return (a << 32 | b) ^ (c << 32 | d);
}

static void connect_over_loopback(int *sender, int *receiver) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(bind(listener, (struct sockaddr *)&address, length) == 0 && listen(listener, 1) == 0);
    CHECK(getsockname(listener, (struct sockaddr *)&address, &length) == 0);
    *sender = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(connect(*sender, (struct sockaddr *)&address, length) == 0);
    CHECK((*receiver = accept(listener, NULL, NULL)) >= 0);
    close(listener);
}

static void *replicate(void *argument) {
    struct replica *replica = argument;
    uint64_t *block = aligned_alloc(4096, BLOCK_BYTES);
    CHECK(block != NULL);
    for (long index = 0; index < blocks; index++) {
        CHECK(recv(replica->input, block, BLOCK_BYTES, MSG_WAITALL) == BLOCK_BYTES);
        CHECK(checksum(block) == sent_checksum);
        for (int output = 0; output < replica->output_count; output++) {
            CHECK(send(replica->outputs[output], block, BLOCK_BYTES, 0) == BLOCK_BYTES);
        }
        CHECK(pwrite(replica->file, block, BLOCK_BYTES, index * BLOCK_BYTES) == BLOCK_BYTES);
        CHECK(fdatasync(replica->file) == 0);
    }
    struct timespec spent;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &spent) == 0);
    replica->cpu_seconds = spent.tv_sec + spent.tv_nsec / 1e9;
    return NULL;
}

int main(int count, char **arguments) {
    if (count != 4) errx(2, "usage: bare_replication DIRECTORY MIB direct|cached");
    CHECK(chdir(arguments[1]) == 0);
    blocks = atol(arguments[2]) * ((1 << 20) / BLOCK_BYTES);
    int direct = strcmp(arguments[3], "direct") == 0 ? O_DIRECT : 0, producer;
    for (int at = 0; at < BLOCK_WORDS; at++) sent[at] = (uint64_t)random() << 33 ^ random();
    sent_checksum = checksum(sent);

    struct replica replicas[REPLICAS] = {{.output_count = REPLICAS - 1}};
    pthread_t threads[REPLICAS];
    for (int index = 0; index < REPLICAS; index++) {
        connect_over_loopback(index == 0 ? &producer : &replicas[0].outputs[index - 1], &replicas[index].input);
        CHECK((replicas[index].file = open("replica", O_CREAT | O_TRUNC | O_WRONLY | direct, 0600)) >= 0);
        CHECK(unlink("replica") == 0 && fallocate(replicas[index].file, 0, 0, blocks * BLOCK_BYTES) == 0);
    }
    for (int index = 0; index < REPLICAS; index++) CHECK(pthread_create(&threads[index], NULL, replicate, &replicas[index]) == 0);
    for (long index = 0; index < blocks; index++) CHECK(send(producer, sent, BLOCK_BYTES, 0) == BLOCK_BYTES);
    double cpu_seconds = 0;
    for (int index = 0; index < REPLICAS; index++) {
        CHECK(pthread_join(threads[index], NULL) == 0);
        cpu_seconds += replicas[index].cpu_seconds;
    }
    printf("%f\n", cpu_seconds);
}
