/* Writes a file, registers it, and reads it back by its path:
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

int main(int count, char **arguments) {
    if (count != 2) {
        fprintf(stderr, "usage: %s DIRECTORY\n", arguments[0]);
        return 2;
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
    if (ringway_register(engine, 0, "000017.seg", RINGWAY_DURABILITY_QUORUM, 10000, &index) != RINGWAY_RESULT_OK) {
        return failed("register");
    }

    RingwayView *view = NULL;
    if (ringway_view(engine, 0, index, 10000, &view) != RINGWAY_RESULT_OK) return failed("view");
    RingwaySegment segment;
    while (ringway_view_next(view, &segment) == RINGWAY_RESULT_OK) {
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

    char *status = NULL;
    if (ringway_status(engine, &status) != RINGWAY_RESULT_OK) return failed("status");
    printf("ready: %s\n", strstr(status, "\"ready\":true") ? "yes" : "no");
    ringway_text_free(status);
    ringway_shut_down(engine);
    return 0;
}
