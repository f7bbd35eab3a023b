/* Registers a file and reads it back. Then puts an object on a condition, reads a range of it, and streams a table:
 *
 *   cargo cbuild --release --features capi
 *   cc examples/c/replicate.c -lringway && ./a.out DIRECTORY
 */
#include <ringway.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int failed(const char *what) {
    fprintf(stderr, "%s: %s\n", what, ringway_last_error());
    return 1;
}

static void tell(const RingwayEvent *event, void *count) {
    printf("event: %s %s\n", event->kind, event->path ? event->path : "");
    *(int *)count += 1;
}

static int put_and_get(RingwayEngine *engine) {
    /* Each answer means that a majority has the bytes on disk. */
    RingwayObjectId id;
    RingwayResult result = ringway_put(engine, 0, "HEAD", "table 1", 7, RINGWAY_CONDITION_ABSENT, NULL, 10000, &id);
    if (result != RINGWAY_RESULT_OK) return failed("create");
    result = ringway_put(engine, 0, "HEAD", "table 2", 7, RINGWAY_CONDITION_UNCHANGED, &id, 10000, NULL);
    if (result != RINGWAY_RESULT_OK) return failed("replace");
    /* A writer that has missed the second put loses. */
    result = ringway_put(engine, 0, "HEAD", "table 3", 7, RINGWAY_CONDITION_UNCHANGED, &id, 10000, NULL);
    if (result != RINGWAY_RESULT_CONDITION_FAILED) return failed("a late put");

    RingwayObject *object = NULL;
    uint64_t length = 0;
    if (ringway_get(engine, 0, "HEAD", 10000, &object, &id, &length) != RINGWAY_RESULT_OK) return failed("get");
    char end[16];
    size_t count = 0;
    if (ringway_object_read(object, length - 3, end, sizeof end, &count) != RINGWAY_RESULT_OK) return failed("read");
    printf("HEAD ends with: %.*s\n", (int)count, end);
    ringway_object_free(object);
    return 0;
}

/* The other nodes receive a large file while it is written. One batch then publishes it. */
static int stream_table(RingwayEngine *engine) {
    RingwayStream *table = NULL;
    if (ringway_stream_new(engine, 0, 10000, &table) != RINGWAY_RESULT_OK) return failed("begin a table");
    for (int row = 0; row < 100000; row++) {
        if (ringway_stream_write(table, "a row of 20 letters\n", 20) != RINGWAY_RESULT_OK) return failed("write");
    }
    RingwayBatch *batch = NULL;
    if (ringway_batch_new(&batch) != RINGWAY_RESULT_OK ||
        ringway_batch_put(batch, "18.sst", table, RINGWAY_CONDITION_ABSENT, NULL) != RINGWAY_RESULT_OK ||
        ringway_apply(engine, 0, batch, RINGWAY_DURABILITY_QUORUM, 10000, NULL) != RINGWAY_RESULT_OK) {
        return failed("put a table");
    }
    ringway_batch_free(batch);
    ringway_stream_free(table);
    return 0;
}

int main(int count, char **arguments) {
    if (count != 2) {
        fprintf(stderr, "usage: %s DIRECTORY\n", arguments[0]);
        return 2;
    }
    if (ringway_interface() < RINGWAY_INTERFACE) {
        fprintf(stderr, "the library of Ringway %s is older than this program\n", ringway_version());
        return 1;
    }
    RingwayConfig *config = NULL;
    RingwayEngine *engine = NULL;
    const char *cluster = "5d2fc2f1b0e44a3c9a5e6b7081c2d3e4";
    const char *secret = "b94d27b9934d3e08a52e52d7da7dabfac484efe37a5380ee9088f7ace2efcde9";
    if (ringway_config_new(cluster, secret, arguments[1], &config) != RINGWAY_RESULT_OK ||
        ringway_config_node(config, 1, "127.0.0.1:0") != RINGWAY_RESULT_OK ||
        ringway_open(config, &engine) != RINGWAY_RESULT_OK) {
        return failed("open");
    }
    ringway_config_free(config);
    if (ringway_bootstrap(engine) != RINGWAY_RESULT_OK) return failed("found the cluster");

    char *cursor = NULL;
    if (ringway_events_now(engine, 0, &cursor) != RINGWAY_RESULT_OK) return failed("events");

    /* The engine writes and closes a file in the directory of the shard. */
    char path[4096];
    snprintf(path, sizeof path, "%s/shard-0000/segments/000017.seg", arguments[1]);
    FILE *file = fopen(path, "w");
    if (!file || fputs("content of the segment", file) < 0 || fclose(file)) return 1;
    uint64_t index = 0;
    RingwayResult result = ringway_register(engine, 0, "000017.seg", RINGWAY_DURABILITY_QUORUM, 10000, &index);
    /* The file is registered, but it may be on this node only: the engine has to keep its own log of this data. */
    if (result == RINGWAY_RESULT_NOT_REACHED) return failed("wait for the copies");
    if (result != RINGWAY_RESULT_OK) return failed("register");

    RingwayView *view = NULL;
    if (ringway_view(engine, 0, index, 10000, &view) != RINGWAY_RESULT_OK) return failed("view");
    RingwaySegment segment;
    while ((result = ringway_view_next(view, &segment)) != RINGWAY_RESULT_END) {
        if (result == RINGWAY_RESULT_RETRY) continue;
        if (result != RINGWAY_RESULT_OK) return failed("list");
        printf("segment: %s, %" PRIu64 " bytes\n", segment.path, segment.bytes);
    }
    int descriptor = -1;
    if (ringway_view_open(view, "000017.seg", &descriptor) != RINGWAY_RESULT_OK) return failed("open a segment");
    char content[64] = {0};
    if (read(descriptor, content, sizeof content - 1) < 0) return 1;
    close(descriptor);
    printf("content: %s\n", content);
    if (ringway_view_open(view, "no such file", &descriptor) != RINGWAY_RESULT_NOT_FOUND) return 1;
    ringway_view_free(view);

    int events = 0;
    if (ringway_events(engine, 0, cursor, 10000, tell, &events) != RINGWAY_RESULT_OK) return failed("events");
    ringway_text_free(cursor);
    if (events == 0) return 1;

    if (put_and_get(engine) || stream_table(engine)) return 1;

    char *status = NULL;
    if (ringway_status(engine, &status) != RINGWAY_RESULT_OK) return failed("status");
    printf("ready: %s\n", strstr(status, "\"ready\":true") ? "yes" : "no");
    ringway_text_free(status);
    ringway_shut_down(engine);
    return 0;
}
