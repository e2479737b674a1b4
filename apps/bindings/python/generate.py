# SPDX-License-Identifier: Apache-2.0
"""Usage: generate.py OUTPUT.c. Writes the cffi module; the C compiler checks these declarations against the headers."""
import importlib
import re
import sys
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[3]
# Whole declarations of these functions are taken from the headers.
FUNCTIONS = {
    "numa/base/include/weft/errors.h": "last_error error_name error_text",
    "numa/base/include/weft/parse.h": "parse_duration",
    "numa/include/weft/os.h": "memory_(retain|release)",
    "numa/include/weft/remap.h": "memory_(unmap_count|allow_private)",
    "fabric/include/weft/stall.h": "loan_sender_stalls",
    "fabric/include/weft/node.h": "node_(opts_init|open|close|worker|name|set_peer)",
    "fabric/include/weft/channel.h": "channel_(opts_init|open|close|handle)",
    "fabric/include/weft/send.h": "sender_(opts_init|open|close) send send_loan flush op_cancel "
                                  "loan_(get|data|share|release)",
    "fabric/include/weft/topic.h": "topics_(opts_init|open|drain|pending|close) publish "
                                   "publish_loan publisher_(opts_init|open|close|flush|subscribers|awaits_recorders) "
                                   "subscriber_(opts_init|open|sync|close|ack|keep)",
    "fabric/include/weft/request.h": "call_(deadline|status)",
    "fabric/include/weft/cache.h": "blob_(fd|id_format|id_parse|release|writer_[a-z]+) "
                                   "cache_(open|close|put|put_opts_init|reserve|get|pin|remove|name_get|name_set) "
                                   "cache_pin_in_memory",
    "fabric/include/weft/cache_directory.h": "cache_(put_directory|directory_[a-z_]+)",
    "fabric/include/weft/job.h": "job_(open|close|rank|size|send|recv|sendrecv|barrier|broadcast|allgather|allreduce) "
                                 "job_(opts_init|open_group|failed_rank|set_timeout|abort|isend|irecv|wait) "
                                 "job_(reduce|reduce_scatter|gather|scatter|alltoall)",
    "core_services/include/weft/value.h": "value_(integer|float|boolean|string|bytes|list|map|free|count|at|key|"
                                          "decode)",
    "core_services/include/weft/control.h": "control_(opts_init|open|open_async|close|member|sync_async)",
    "core_services/include/weft/config.h": "config_(fetch|commit_async|list_async|watch|watch_close|keeper_close) "
                                           "config_lease_(grant_async|revoke_async|keep)",
    "core_services/include/weft/registry.h": "register_opts_init "
                                             "registry_(register_async|unregister_async|lookup|tokens|get) "
                                             "registry_(watch|watch_close)",
    "core_services/include/weft/replay.h": "replay_(opts_init|open|close|next|cursor)",
    "core_services/include/weft/consumer.h": "consumer_[a-z_]+",
    "core_services/include/weft/route.h": "route_(opts_init|open|close|pick)",
    "core_services/include/weft/lock.h": "lock_(opts_init|acquire_async|check|close)",
}
TYPES = """
static const int WEFT_EAGAIN, WEFT_EBUSY, WEFT_ECLOSED, WEFT_EFORK, WEFT_EINVAL, WEFT_ENOENT, WEFT_ETIMEDOUT;
static const int WEFT_EPEERRESET, WEFT_ECONNREFUSED, WEFT_ESTALE, WEFT_EUNREACHABLE, WEFT_EADDRINUSE, WEFT_EPROTO;
static const int WEFT_ENOMEM, WEFT_CHANNEL_FAIR_CALLS, WEFT_ROUTE_ALL_WORKERS;
static const uint32_t WEFT_TOPIC_HISTORY_NONE;
static const int WEFT_INSTANCES_MAX, WEFT_BLOB_ID_TEXT_BYTES;
enum weft_delivery { WEFT_RELIABLE, WEFT_BEST_EFFORT, WEFT_LATEST, ... };
enum weft_priority { WEFT_PRIORITY_URGENT, WEFT_PRIORITY_HIGH, WEFT_PRIORITY_NORMAL, WEFT_PRIORITY_BULK, ... };
enum weft_topic_policy { WEFT_TOPIC_BLOCK, WEFT_TOPIC_DROP_OLDEST, WEFT_TOPIC_LATEST, ... };
enum weft_job_type { WEFT_JOB_INT32, WEFT_JOB_UINT32, WEFT_JOB_INT64, WEFT_JOB_UINT64, WEFT_JOB_FLOAT,
                     WEFT_JOB_DOUBLE, WEFT_JOB_INT8, WEFT_JOB_UINT8, WEFT_JOB_FLOAT16, WEFT_JOB_BFLOAT16, ... };
enum weft_job_op { WEFT_JOB_SUM, WEFT_JOB_PRODUCT, WEFT_JOB_MIN, WEFT_JOB_MAX, WEFT_JOB_BAND, WEFT_JOB_BOR,
                   WEFT_JOB_BXOR, ... };
enum weft_value_type { WEFT_VALUE_INTEGER, WEFT_VALUE_FLOAT, WEFT_VALUE_BOOLEAN, WEFT_VALUE_STRING, WEFT_VALUE_BYTES,
                       WEFT_VALUE_LIST, WEFT_VALUE_MAP, ... };
enum weft_config_read { WEFT_CONFIG_LOCAL, ... };
enum weft_config_test { WEFT_CONFIG_IF_REVISION, WEFT_CONFIG_IF_VALUE, ... };
enum weft_config_action { WEFT_CONFIG_SET, WEFT_CONFIG_DELETE, WEFT_CONFIG_DELETE_PREFIX, ... };
enum weft_control_event { WEFT_CONTROL_OTHER_CLUSTER, ... };
enum weft_registry_event { WEFT_REGISTRY_ADDED, WEFT_REGISTRY_CHANGED, WEFT_REGISTRY_REMOVED, WEFT_REGISTRY_EXPIRED,
                           WEFT_REGISTRY_SYNCED, WEFT_REGISTRY_RESET, ... };
enum weft_pages { WEFT_PAGES_COLLAPSE, ... };
struct weft_node_opts { const char *name, *listen, *peers; unsigned int worker_count; size_t memory_max_bytes;
                        enum weft_pages pages; ...; };
struct weft_channel_opts { uint64_t flags; enum weft_delivery delivery; enum weft_priority priority;
                           size_t max_message_bytes, window_bytes; unsigned int window_messages; ...; };
enum weft_sender_event { WEFT_SENDER_WAITING, ... };
struct weft_sender_opts { bool wait_for_peer; void *user;
                          void (*on_event)(struct weft_sender *, enum weft_sender_event, int, void *); ...; };
struct weft_topics_opts { uint64_t linger_ns; ...; };
struct weft_subscriber_opts { enum weft_topic_policy policy; unsigned int depth, history;
                              bool in_place, manual_ack, required; void *user;
                              void (*on_readable)(struct weft_subscriber *, void *); ...; };
struct weft_publisher_opts { bool high_priority; uint64_t block_limit_ns; uint32_t history;
                             const char *producer; uint64_t first_sequence; ...; };
struct weft_topic_message { const char *topic; const void *data; size_t len_bytes; uint64_t sequence, missed; ...; };
struct weft_replay_opts { bool last, until_caught_up; uint64_t since_ns, recorder;
                          const char *cursor, *recording; ...; };
struct weft_consumer_opts { const char *cluster, *member, *recording; unsigned int partitions;
                            uint64_t since_ns, session_timeout_ns; ...; };
struct weft_blob_id { ...; };
struct weft_blob { const void *data; uint64_t size_bytes; ...; };
struct weft_cache_name { struct weft_blob_id id; ...; };
struct weft_cache_entry { const char *path; const void *data; uint64_t size_bytes; int fd; ...; };
struct weft_cache_put_opts { bool shared, pin; ...; };
struct iovec { void *iov_base; size_t iov_len; };
struct weft_job_opts { uint64_t timeout_ns; int (*exchange)(const void *, size_t, void *, void *);
                       unsigned int rank, rank_count; bool threaded, skip_final_barrier; ...; };
struct weft_job_status { unsigned int rank; size_t len_bytes; ...; };
struct weft_value { enum weft_value_type type; size_t len_bytes; int64_t integer; double real; bool boolean;
                    const void *bytes; ...; };
struct weft_field { const char *key; struct weft_value value; ...; };
struct weft_control_opts { struct weft_node *node; void *user;
                           void (*on_event)(struct weft_control *, enum weft_control_event, void *); ...; };
struct weft_config_entry { struct weft_value value; uint64_t revision; ...; };
struct weft_config_range { const char *ns, *prefix; ...; };
struct weft_config_compare { enum weft_config_test test; const char *path; uint64_t revision;
                             struct weft_value value; ...; };
struct weft_config_op { enum weft_config_action action; const char *path; struct weft_value value;
                        uint64_t lease; ...; };
struct weft_config_txn { const char *ns; const struct weft_config_compare *compares; size_t compare_count;
                         const struct weft_config_op *ops; size_t op_count; ...; };
struct weft_register_opts { bool unique; const char *endpoint, *tags; ...; };
struct weft_instance { uint64_t token; uint32_t pid, conditions; char name[...], peer[...], addresses[...],
                       endpoint[...], tags[...]; ...; };
struct weft_route_opts { uint64_t flags; ...; };
struct weft_lock_opts { unsigned int permits; bool no_wait; void *user; ...; };
void free(void *);
"""


def declarations() -> str:
    text = TYPES
    for header, names in FUNCTIONS.items():
        code = re.sub(r"/\*.*?\*/", "", (SOURCE / header).read_text(), flags=re.S)
        code = code.replace("[WEFT_BLOB_ID_TEXT_BYTES]", "[]")
        wanted = "|".join(names.replace("(", "(?:").split())
        functions = "\n".join(re.findall(rf"WEFT_API ([^;(]*\bweft_(?:{wanted})\([^;]*;)", code))
        callbacks = re.findall(r"(typedef \w+ (\w+)\([^;]*;)", code)
        text += "\n".join(typedef for typedef, name in callbacks if name in functions or "done" in name) + functions
    return text + re.sub(r"^#.*", "", Path(__file__).with_name("events.h").read_text(), flags=re.M)


if __name__ == "__main__":
    ffi = importlib.import_module("cffi").FFI()  # cffi has no type stubs
    ffi.cdef(declarations())
    ffi.set_source("weft._native", "".join(f"#include <weft/{Path(header).name}>\n" for header in FUNCTIONS)
                   + '#include "events.h"\n')
    ffi.emit_c_code(sys.argv[1])
