/* C interface of Ringway. docs/embedding.md explains its use.
 *
 * Every function may be called from any thread. Callbacks run on the thread of the call that gets them. Texts are UTF-8
 * and end with a zero byte. Free every handle with its own function. After a failure, ringway_last_error() has the
 * reason.
 *
 * Threads may share a handle until one of them frees it. A null callback, and a null place for a handle, a text or a
 * descriptor, give RINGWAY_RESULT_INVALID. Later versions add results: take an unknown one for a failure. */

#ifndef RINGWAY_H
#define RINGWAY_H

#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

// Number of the interface that this header describes. Each interface has everything of the earlier ones.
#define RINGWAY_INTERFACE 4

// Result of a call.
typedef enum RingwayResult {
  // The call has done what it is for.
  RINGWAY_RESULT_OK = 0,
  // There is nothing more: no further segment, or no event within the time.
  RINGWAY_RESULT_END = 1,
  // An argument is not valid.
  RINGWAY_RESULT_INVALID = 2,
  // The request was refused, and would be refused again.
  RINGWAY_RESULT_REFUSED = 3,
  // The request failed for a passing reason. It is safe to repeat it.
  RINGWAY_RESULT_RETRY = 4,
  // There is no such segment.
  RINGWAY_RESULT_NOT_FOUND = 5,
  // The node has stopped.
  RINGWAY_RESULT_STOPPED = 6,
  // The call failed for another reason.
  RINGWAY_RESULT_FAILED = 7,
  // Ringway has a fault. The call may have done a part of its work.
  RINGWAY_RESULT_PANICKED = 8,
  // The shard is not open on this node. The reason says why, and names its holders.
  RINGWAY_RESULT_ELSEWHERE = 9,
  // The change is committed, but fewer nodes than requested store its content yet. The nodes go on copying it.
  RINGWAY_RESULT_NOT_REACHED = 10,
  // The condition of a put does not hold, and nothing was changed. Since interface 3.
  RINGWAY_RESULT_CONDITION_FAILED = 11,
  // The put may or may not have happened. A get tells. Since interface 3.
  RINGWAY_RESULT_UNKNOWN = 12,
} RingwayResult;

// Condition of a put. Since interface 3.
typedef enum RingwayCondition {
  // The path gets the content, whether it exists or not.
  RINGWAY_CONDITION_NONE = 0,
  // The path does not exist.
  RINGWAY_CONDITION_ABSENT = 1,
  // The path has the version with the expected id.
  RINGWAY_CONDITION_UNCHANGED = 2,
} RingwayCondition;

// Copies of a file's content that a registration waits for.
typedef enum RingwayDurability {
  // A majority has the entry in its log. The content may still be on this node only.
  RINGWAY_DURABILITY_COMMITTED = 0,
  // A majority also stores the content.
  RINGWAY_DURABILITY_QUORUM = 1,
  // Every node stores the content.
  RINGWAY_DURABILITY_ALL = 2,
} RingwayDurability;

// Rule for connections without TLS.
typedef enum RingwayTls {
  // The node also works with peers that have no certificate yet.
  RINGWAY_TLS_ACCEPT = 1,
  // The node has no connection without TLS.
  RINGWAY_TLS_REQUIRE = 2,
} RingwayTls;

// Changes that happen together or not at all.
typedef struct RingwayBatch RingwayBatch;

// Description of a node that is not open yet.
typedef struct RingwayConfig RingwayConfig;

// Running node.
typedef struct RingwayEngine RingwayEngine;

// One version of a path. No read returns the bytes of another version. Since interface 3.
typedef struct RingwayObject RingwayObject;

// File that is written in order, and that all holders receive meanwhile. No reader sees it until a batch puts it.
// Since interface 4.
typedef struct RingwayStream RingwayStream;

// Complete version of a shard, whose files stay while the view exists.
typedef struct RingwayView RingwayView;

// Id of one version of an object. Each put gives a new one. The caller allocates this structure, so it never gets
// more fields. Since interface 3.
typedef struct RingwayObjectId {
  // Log index of the put, for `ringway_view`.
  uint64_t index;
  // Position of the put in its log entry.
  uint32_t ordinal;
} RingwayObjectId;

// Segment of a view. The caller allocates this structure, so it never gets more fields.
typedef struct RingwaySegment {
  // Path in the shard's directory. The text is valid until any thread asks the view for its next segment.
  const char *path;
  // Size in bytes.
  uint64_t bytes;
  // Root of the digest tree, by which equal content is recognised.
  uint8_t root[32];
} RingwaySegment;

// Segment of a view with further facts. The library allocates it, and later versions add fields at the end.
typedef struct RingwaySegmentInfo {
  // Path, size and digest.
  struct RingwaySegment segment;
  // Node that registered the segment.
  uint64_t origin;
  // Number of contents that the path has had, this one included.
  uint64_t version;
} RingwaySegmentInfo;

// Event of a shard. Its texts are valid until the callback returns. Later versions add fields at the end.
typedef struct RingwayEvent {
  // Position after this event. Store it, and pass it to `ringway_events` to go on here.
  const char *cursor;
  // Kind of the event, such as `registered`, `updated`, `deleted` or `installed`. Later versions may have more
  // kinds.
  const char *kind;
  // Path of the segment; null if the event is not about a segment.
  const char *path;
  // Log index that the node had applied.
  uint64_t index;
  // Reason of an event of the kind `deleted` or `unavailable`, and otherwise null. Since interface 2.
  const char *reason;
} RingwayEvent;

// Function that gets events, with the pointer that was passed to `ringway_events`.
typedef void (*RingwayEventFunction)(const struct RingwayEvent *event, void *context);

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

// Returns the reason of the last result on this thread that was not `RINGWAY_RESULT_OK`. The text is valid until the
// next such result there.
const char *ringway_last_error(void);

// Returns the number of the library's interface. A program needs at least the `RINGWAY_INTERFACE` of its header.
// A library of interface 1 lacks this function.
uint32_t ringway_interface(void);

// Returns the version of the library, such as `1.2.3`. The text stays valid, and is not freed. Since interface 2.
const char *ringway_version(void);

// Begins the description of a node, and stores it in `*config`. `cluster` has 32 hexadecimal digits, which are the
// same on all nodes. `secret` has at least 32 random bytes as text, the same on all nodes. `root` is the directory of
// the node's own files, as an absolute path. Free an unused description with `ringway_config_free`.
enum RingwayResult ringway_config_new(const char *cluster,
                                      const char *secret,
                                      const char *root,
                                      struct RingwayConfig **config);

// Sets the number of this node, from 1, and the address at which it listens.
enum RingwayResult ringway_config_node(struct RingwayConfig *config,
                                       uint64_t node,
                                       const char *listen);

// Names another member of the cluster.
enum RingwayResult ringway_config_member(struct RingwayConfig *config,
                                         uint64_t node,
                                         const char *at);

// Keeps the node from founding a cluster. A node that names no other member needs this call before its cluster gets a
// second member, and at every start from then on. Since interface 4.
enum RingwayResult ringway_config_never_found(struct RingwayConfig *config);

// Sets the time for which the trash keeps deleted and replaced files, unless the disk fills. 0 switches the trash off.
// Without this call, it is a day. Since interface 4.
enum RingwayResult ringway_config_trash(struct RingwayConfig *config,
                                        uint32_t keep_seconds);

// Sets the number of shards, which is the same on all nodes. Without this call, it is 1.
enum RingwayResult ringway_config_shards(struct RingwayConfig *config, uint32_t shards);

// Sets the directory of a shard's segments. Without this call, it is in the root.
enum RingwayResult ringway_config_segments(struct RingwayConfig *config,
                                           uint32_t shard,
                                           const char *directory);

// Frees a description.
void ringway_config_free(struct RingwayConfig *config);

// Opens the node of a description, and stores it in `*engine`. The description is used up, but not freed.
enum RingwayResult ringway_open(struct RingwayConfig *config,
                                struct RingwayEngine **engine);

// Starts the node of a configuration file as `ringway node` does, and stores it in `*engine`. The node has the admin
// endpoint and S3 that the file names, and renews its certificates by itself. The call returns when the node listens,
// and `ringway_bootstrap` then founds a new cluster. `ringway_stop` hands the node's work over first, and fails if the
// last commits of a directory may be on this node only. Since interface 4.
enum RingwayResult ringway_start(const char *path,
                                 struct RingwayEngine **engine);

// Founds the cluster, and waits until all first members have answered. Later calls change nothing, so that every node
// may call this at each start. After `ringway_config_never_found`, an empty node waits for its cluster instead.
enum RingwayResult ringway_bootstrap(const struct RingwayEngine *engine);

// Stores the status of the node in `*status`, as a JSON document. Free it with `ringway_text_free`.
enum RingwayResult ringway_status(const struct RingwayEngine *engine, char **status);

// Stores the problems of the node in `*problems`, as a JSON list. A certificate that ends soon is one of them. Free
// the text with `ringway_text_free`. Since interface 2.
enum RingwayResult ringway_problems(const struct RingwayEngine *engine,
                                    char **problems);

// Frees a text.
void ringway_text_free(char *text);

// Stops the node, waits until it has stopped, and keeps its handle valid. Calls that wait in other threads return.
// A change that ends with `RINGWAY_RESULT_STOPPED` then may still be committed. Later requests get that result too.
// This call may be repeated, and may come from a callback, but not from a signal handler. Since interface 2.
enum RingwayResult ringway_stop(const struct RingwayEngine *engine);

// Stops the node and frees it. Acknowledged changes are durable before. Free the views of the node first. No
// other thread may be in a call with this node: end such calls with `ringway_stop`, and join their threads.
void ringway_shut_down(struct RingwayEngine *engine);

// Encrypts the connections with other nodes. `mode` is a `RingwayTls`. The other arguments are the contents of PEM
// files, and are copied. `key` is null if `certificate` has the key too, as the files of `ringway certs` do.
// `ringway_open` refuses the certificate of another node, and `ringway_problems` names other flaws. Since interface 2.
enum RingwayResult ringway_config_tls(struct RingwayConfig *config,
                                      int32_t mode,
                                      const char *authority,
                                      const char *certificate,
                                      const char *key);

// Permits connections without TLS beyond loopback, for a trusted network. `ringway_open` refuses a node with an
// address beyond loopback that has neither this nor certificates, unless its root has level 19. Since interface 4.
enum RingwayResult ringway_config_plain_beyond_loopback(struct RingwayConfig *config);

// Gives a running node its first certificates, renewed ones, or another mode. The arguments are those of
// `ringway_config_tls`. A certificate that peers would refuse gives `RINGWAY_RESULT_INVALID`, and the node keeps its
// settings. So does a node of `ringway_start`, which reads its files. Since interface 2.
enum RingwayResult ringway_set_tls(const struct RingwayEngine *engine,
                                   int32_t mode,
                                   const char *authority,
                                   const char *certificate,
                                   const char *key);

// Stores a new batch without changes in `*batch`.
enum RingwayResult ringway_batch_new(struct RingwayBatch **batch);

// Adds the registration of a sealed file. `path` is relative to the shard's directory.
enum RingwayResult ringway_batch_register(struct RingwayBatch *batch, const char *path);

// Adds the new content of a path that is registered.
enum RingwayResult ringway_batch_update(struct RingwayBatch *batch, const char *path);

// Adds the deletion of a path. `reason` is told in events.
enum RingwayResult ringway_batch_delete(struct RingwayBatch *batch,
                                        const char *path,
                                        const char *reason);

// Adds a put, which gives a path the content of a stream of the same node and shard. `condition` and `expected` are
// those of `ringway_put`. The batch keeps the stream, so the caller may free it. Since interface 4.
//
// Such a batch may have further puts and deletions, but no registration or update. `ringway_apply` makes up to three
// attempts, and waits for a majority at least. The batch happens at most once, however often it is applied. If the
// durability is not reached in time, the result is `RINGWAY_RESULT_RETRY`.
enum RingwayResult ringway_batch_put(struct RingwayBatch *batch,
                                     const char *path,
                                     const struct RingwayStream *stream,
                                     int32_t condition,
                                     const struct RingwayObjectId *expected);

// Frees a batch.
void ringway_batch_free(struct RingwayBatch *batch);

// Commits a batch. `durability` is a `RingwayDurability`. `*index` gets the log index of the change, for
// `ringway_view`; null if it is not needed. After `RINGWAY_RESULT_RETRY`, the same batch can be applied again. The
// batch is not freed.
//
// If the time ends after the commit and before the durability is reached, the call sets `*index` and returns
// `RINGWAY_RESULT_NOT_REACHED`. The content may then be on this node only. Do not apply the batch again. To wait
// once more for a file, call `ringway_register` with its path.
enum RingwayResult ringway_apply(const struct RingwayEngine *engine,
                                 uint32_t shard,
                                 const struct RingwayBatch *batch,
                                 int32_t durability,
                                 uint64_t timeout_millis,
                                 uint64_t *index);

// Registers one sealed file, as a batch with one registration does.
enum RingwayResult ringway_register(const struct RingwayEngine *engine,
                                    uint32_t shard,
                                    const char *path,
                                    int32_t durability,
                                    uint64_t timeout_millis,
                                    uint64_t *index);

// Deletes one path, as a batch with one deletion does.
enum RingwayResult ringway_delete(const struct RingwayEngine *engine,
                                  uint32_t shard,
                                  const char *path,
                                  const char *reason,
                                  uint64_t timeout_millis,
                                  uint64_t *index);

// Stores the newest version of a shard of which this node has every file in `*view`. `index` is the log index of a
// change that the version must have, or 0. The call waits for it up to `timeout_millis`.
enum RingwayResult ringway_view(const struct RingwayEngine *engine,
                                uint32_t shard,
                                uint64_t index,
                                uint64_t timeout_millis,
                                struct RingwayView **view);

// Stores the next segment of a view in `*segment`, in the order of paths. Returns `RINGWAY_RESULT_END` after the last
// one, and then begins anew. Only that result ends a listing. After a failure, the next call continues at the same
// segment.
enum RingwayResult ringway_view_next(struct RingwayView *view,
                                     struct RingwaySegment *segment);

// Continues the same listing as `ringway_view_next`, and stores the address of the segment's facts in `*info`. They
// belong to the view, and are valid until any thread asks it for its next segment. Since interface 2.
enum RingwayResult ringway_view_next_info(struct RingwayView *view,
                                          const struct RingwaySegmentInfo **info);

// Opens the verified file of a segment for reading, and stores its descriptor in `*descriptor`. The caller closes it.
enum RingwayResult ringway_view_open(const struct RingwayView *view,
                                     const char *path,
                                     int *descriptor);

// Frees a view. Its files may be removed from then on.
void ringway_view_free(struct RingwayView *view);

// Gives a path the `length` bytes at `content`, and returns when a majority has them on disk. `condition` is a
// `RingwayCondition`, and `expected` is read for `RINGWAY_CONDITION_UNCHANGED` only. `*id` gets the id of the new
// version; null if it is not needed. Since interface 3.
//
// The call makes up to three attempts, each of which waits `timeout_millis` without progress. The put happens at most
// once. After `RINGWAY_RESULT_UNKNOWN` and `RINGWAY_RESULT_STOPPED` it may have happened, and after any other failure
// it has not.
enum RingwayResult ringway_put(const struct RingwayEngine *engine,
                               uint32_t shard,
                               const char *path,
                               const void *content,
                               size_t length,
                               int32_t condition,
                               const struct RingwayObjectId *expected,
                               uint64_t timeout_millis,
                               struct RingwayObjectId *id);

// Stores a new, empty stream in `*stream`. `timeout_millis` limits each wait of a write in which no bytes move. Since
// interface 4.
enum RingwayResult ringway_stream_new(const struct RingwayEngine *engine,
                                      uint32_t shard,
                                      uint64_t timeout_millis,
                                      struct RingwayStream **stream);

// Appends the `length` bytes at `content`. The stream has a buffer of 1 MiB, so tiny writes are cheap. Only the put
// makes the bytes durable. Since interface 4.
//
// The result is never `RINGWAY_RESULT_RETRY`. After a failed write, all further writes and puts are refused: free the
// stream, and write the file again. A write after the first `ringway_apply` of the stream is refused too.
enum RingwayResult ringway_stream_write(struct RingwayStream *stream,
                                        const void *content,
                                        size_t length);

// Frees a stream. Once no batch has it either, all nodes drop the bytes that no put has used. Since interface 4.
void ringway_stream_free(struct RingwayStream *stream);

// Stores the current version of a path in `*object`, its id in `*id` and its size in `*length`. `id` and `length` may
// be null. The answer covers every change that any node acknowledged before the call. `timeout_millis` also holds for
// the object's reads. Since interface 3.
enum RingwayResult ringway_get(const struct RingwayEngine *engine,
                               uint32_t shard,
                               const char *path,
                               uint64_t timeout_millis,
                               struct RingwayObject **object,
                               struct RingwayObjectId *id,
                               uint64_t *length);

// Copies up to `length` verified bytes from `offset` on to `buffer`, and stores their number in `*count`. It is less
// than `length` only at the object's end. After `RINGWAY_RESULT_FAILED`, get the path again: the version may have been
// replaced before its first read. Since interface 3.
enum RingwayResult ringway_object_read(const struct RingwayObject *object,
                                       uint64_t offset,
                                       void *buffer,
                                       size_t length,
                                       size_t *count);

// Frees an object. The file of a deleted or replaced version may be removed from then on. Since interface 3.
void ringway_object_free(struct RingwayObject *object);

// Stores the position after the last event of a shard in `*cursor`. Free it with `ringway_text_free`. A new reader
// calls this first, then reads a view, and then asks for the events after the cursor.
enum RingwayResult ringway_events_now(const struct RingwayEngine *engine,
                                      uint32_t shard,
                                      char **cursor);

// Calls `function` for each event after `cursor`, in order, on the calling thread. Waits up to `timeout_millis` for
// the first one, and returns `RINGWAY_RESULT_END` if there is none. With 0, the call delivers the events that exist
// already, and waits up to a second until the shard has written them. A reader that is too far behind gets
// `RINGWAY_RESULT_REFUSED`, and has to read a view instead.
enum RingwayResult ringway_events(const struct RingwayEngine *engine,
                                  uint32_t shard,
                                  const char *cursor,
                                  uint64_t timeout_millis,
                                  RingwayEventFunction function,
                                  void *context);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* RINGWAY_H */
