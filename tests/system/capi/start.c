/* Starts a node from its configuration file, writes an object, and shuts the node down. The program prints a line after
 * each step, and goes on when it reads one. A start that fails is repeated. */
#include <ringway.h>
#include <stdio.h>

static int step(const char *line) {
    puts(line);
    fflush(stdout);
    return getchar() != EOF;
}

int main(int count, char **arguments) {
    RingwayEngine *engine = NULL;
    if (count != 2) return 2;
    while (ringway_start(arguments[1], &engine) != RINGWAY_RESULT_OK) {
        if (!step(ringway_last_error())) return 1;
    }
    if (ringway_bootstrap(engine) != RINGWAY_RESULT_OK ||
        ringway_put(engine, 0, "table", "rows", 4, RINGWAY_CONDITION_ABSENT, NULL, 120000, NULL) != RINGWAY_RESULT_OK) {
        step(ringway_last_error());
        return 1;
    }
    step("running");
    ringway_shut_down(engine);
    step("stopped");
    return 0;
}
