// A server that answers pgbench's prepared statements without doing them. Only END waits, for one durable write that commits share.
// Its rate is the most that the client, the kernel and the disk allow any database. Usage: floor PORT FILE
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { BLOCK = 4096, BLOCKS = 1024, BUFFER = 8192 };

static int log_file;
static _Alignas(BLOCK) char block[BLOCK];
static pthread_mutex_t log_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t write_ended = PTHREAD_COND_INITIALIZER;
static uint64_t writes_ended;
static bool is_writing;

static void require(bool holds, const char *action) {
    if (!holds) {
        perror(action);
        exit(1);
    }
}

// Returns after a write that began later than the call.
static void commit(void) {
    pthread_mutex_lock(&log_lock);
    for (uint64_t needed = writes_ended + 1 + is_writing; writes_ended < needed;) {
        if (is_writing) {
            pthread_cond_wait(&write_ended, &log_lock);
            continue;
        }
        is_writing = true;
        off_t offset = writes_ended % BLOCKS * BLOCK;
        pthread_mutex_unlock(&log_lock);
        require(pwrite(log_file, block, BLOCK, offset) == BLOCK && fdatasync(log_file) == 0, "commit");
        pthread_mutex_lock(&log_lock);
        is_writing = false;
        writes_ended++;
        pthread_cond_broadcast(&write_ended);
    }
    pthread_mutex_unlock(&log_lock);
}

static void send_message(FILE *client, char type, const char *body, uint32_t size) {
    uint32_t length = htonl(size + 4);
    fputc(type, client);
    fwrite(&length, 4, 1, client);
    fwrite(body, 1, size, client);
    if (type == 'Z') fflush(client);
}

static bool read_body(FILE *client, char *body) {
    uint32_t length;
    return fread(&length, 4, 1, client) == 1 && (length = ntohl(length) - 4) < BUFFER && fread(body, 1, length, client) == length;
}

static void *serve(void *socket) {
    FILE *input = fdopen((intptr_t)socket, "r"), *output = fdopen(dup((intptr_t)socket), "w");
    char body[BUFFER], end_name[64] = "";
    bool is_end = false;
    if (read_body(input, body)) {
        send_message(output, 'R', "\0\0\0\0", 4);
        send_message(output, 'S', "server_version\00018.0", 20);
        send_message(output, 'Z', "I", 1);
    }
    for (int type; (type = fgetc(input)) != EOF && read_body(input, body);) {
        // The first string of Parse names the statement, and so does the second of Bind.
        const char *second = body + strlen(body) + 1;
        if (type == 'P' && strncmp(second, "END", 3) == 0) snprintf(end_name, sizeof end_name, "%.63s", body);
        if (type == 'B') is_end = strcmp(second, end_name) == 0;
        if (type == 'E' && is_end) commit();
        if (type == 'P') send_message(output, '1', "", 0);
        if (type == 'B') send_message(output, '2', "", 0);
        if (type == 'D') send_message(output, 'n', "", 0);
        if (type == 'E') send_message(output, 'C', "SET", 4);
        if (type == 'S') send_message(output, 'Z', "I", 1);
    }
    fclose(input);
    fclose(output);
    return NULL;
}

int main(int count, char **arguments) {
    require(count == 3 && (log_file = open(arguments[2], O_WRONLY | O_CREAT, 0600)) >= 0, "open");
    // A write into existing blocks changes no metadata.
    for (int number = 0; number < BLOCKS; number++) require(write(log_file, block, BLOCK) == BLOCK, "write");
    struct sockaddr_in address = {AF_INET, htons(atoi(arguments[1])), {htonl(INADDR_LOOPBACK)}, {0}};
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    require(fsync(log_file) == 0 && setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0, "prepare");
    require(bind(listener, (struct sockaddr *)&address, sizeof address) == 0 && listen(listener, 128) == 0, "listen");
    for (pthread_t thread;;) {
        intptr_t client = accept(listener, NULL, NULL);
        require(client >= 0 && pthread_create(&thread, NULL, serve, (void *)client) == 0 && pthread_detach(thread) == 0, "accept");
    }
}
