/* Uses a node from several threads, stops it under their calls, and shuts another one down at the program's exit. */
#define _DEFAULT_SOURCE
#include <assert.h>
#include <pthread.h>
#include <ringway.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define EXPECT(name, call) expect(RINGWAY_RESULT_##name, call, #call)
enum { THREADS = 4, FILES = 64, ROUNDS = 50, PATIENCE_SECONDS = 120 };

static RingwayEngine *engine;
static RingwayBatch *batch;
static RingwayView *view;
static atomic_int files, segments, ends, waiting;

static void expect(RingwayResult wanted, RingwayResult found, const char *call) {
    if (found == wanted) return;
    fprintf(stderr, "%s gave %d: %s\n", call, found, ringway_last_error());
    _exit(1);
}

static void open_node(const char *name, const char *own, const char *other) {
    RingwayConfig *config;
    char root[4096];
    assert(getcwd(root, sizeof root - 64));
    strcat(strcat(root, "/"), name);
    const char *secret = "b94d27b9934d3e08a52e52d7da7dabfac484efe37a5380ee9088f7ace2efcde9";
    EXPECT(OK, ringway_config_new("5d2fc2f1b0e44a3c9a5e6b7081c2d3e4", secret, root, &config));
    EXPECT(OK, ringway_config_node(config, 1, own));
    if (other) EXPECT(OK, ringway_config_member(config, 2, other));
    EXPECT(OK, ringway_open(config, &engine));
    ringway_config_free(config);
}

static void together(void *(*work)(void *), intptr_t count) {
    pthread_t threads[count];
    for (intptr_t each = 0; each < count; each++) assert(!pthread_create(&threads[each], NULL, work, (void *)each));
    for (intptr_t each = 0; each < count; each++) assert(!pthread_join(threads[each], NULL));
}

static void *fill_batch(void *role) {
    for (int file; (file = files++) < FILES;) {
        char path[64];
        snprintf(path, sizeof path, "shared/shard-0000/segments/%d", file);
        assert(!fclose(fopen(path, "w")));
        EXPECT(OK, ringway_batch_register(batch, strrchr(path, '/') + 1));
    }
    return role;
}

static void *read_view(void *role) {
    for (int round = 0; round < ROUNDS; round++) {
        for (int step = 0; step <= FILES; step++) {
            RingwaySegment segment;
            RingwayResult result = ringway_view_next(view, &segment);
            segments += result == RINGWAY_RESULT_OK;
            ends += result == RINGWAY_RESULT_END;
        }
        int descriptor;
        EXPECT(OK, ringway_view_open(view, "0", &descriptor));
        close(descriptor);
    }
    return role;
}

static void keep_cursor(const RingwayEvent *event, void *cursor) { snprintf(cursor, 128, "%s", event->cursor); }

/* Four threads wait for a cluster whose other member never starts. The other threads stop the node. */
static void *wait_or_stop(void *role) {
    char *now, cursor[128];
    RingwayResult result;
    if (role == NULL) {
        EXPECT(OK, ringway_events_now(engine, 0, &now));
        snprintf(cursor, sizeof cursor, "%s", now);
        ringway_text_free(now);
    }
    waiting++;
    switch ((intptr_t)role) {
    case 0:
        do result = ringway_events(engine, 0, cursor, UINT64_MAX, keep_cursor, cursor);
        while (result == RINGWAY_RESULT_OK);
        EXPECT(STOPPED, result);
        break;
    case 1: EXPECT(STOPPED, ringway_bootstrap(engine)); break;
    case 2: EXPECT(STOPPED, ringway_view(engine, 0, 1000, UINT64_MAX, &view)); break;
    case 3: EXPECT(STOPPED, ringway_delete(engine, 0, "file", "old", UINT64_MAX, NULL)); break;
    default:
        /* A call that begins after the stop has the same result, so the pause need not be long enough. */
        do usleep(100000);
        while (waiting < 6);
        EXPECT(OK, ringway_stop(engine));
        EXPECT(STOPPED, ringway_status(engine, &now));
        EXPECT(STOPPED, ringway_problems(engine, &now));
    }
    return role;
}

static void at_exit(void) {
    EXPECT(INVALID, ringway_stop(NULL));
    assert(*ringway_last_error());
    EXPECT(OK, ringway_delete(engine, 0, "0", "old", UINT64_MAX, NULL));
    EXPECT(OK, ringway_stop(engine));
    ringway_shut_down(engine);
    printf("version %s has stopped\n", ringway_version());
}

int main(int count, char **addresses) {
    assert(count == 3 && ringway_interface() == RINGWAY_INTERFACE);
    alarm(PATIENCE_SECONDS);
    open_node("alone", addresses[1], addresses[2]);
    together(wait_or_stop, 6);
    EXPECT(STOPPED, ringway_bootstrap(engine));
    ringway_shut_down(engine);

    uint64_t index;
    open_node("shared", "127.0.0.1:0", NULL);
    EXPECT(OK, ringway_bootstrap(engine));
    EXPECT(OK, ringway_batch_new(&batch));
    together(fill_batch, THREADS);
    EXPECT(OK, ringway_apply(engine, 0, batch, RINGWAY_DURABILITY_ALL, UINT64_MAX, &index));
    ringway_batch_free(batch);
    EXPECT(OK, ringway_view(engine, 0, index, UINT64_MAX, &view));
    together(read_view, THREADS);
    assert(ends == THREADS * ROUNDS && segments == ends * FILES);
    ringway_view_free(view);
    return atexit(at_exit);
}
