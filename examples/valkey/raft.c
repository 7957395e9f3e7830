/* A module that replicates an unmodified Valkey (see README.md). All of this code runs on Valkey's main thread. */
#include <endian.h>
#include <ctype.h>
#include <raft/admin.h>
#include <raft/snapshot.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "api.h"

enum { TIMEOUT_MS = 5000, MAX_COMMAND_BYTES = 8 << 20, MAX_BATCH_SIZE = 512 };

static raft_server *server;
static raft_group *group;
static Context *data;     /* database 0: client data */
static Context *internal; /* database 1: the module's index of key deadlines */

/* ---- Supported commands. Any command that is not listed here is rejected. ---- */

/*
 * Commands that bypass Raft. "post" and "host:" are listed so that Valkey can close a connection that sends them.
 * Commands inside MULTI are rejected at EXEC.
 */
static const char LOCALS[] =
    " auth command discard echo exec hello host: info latency multi ping post quit raft raft.call reset "
    "shutdown slowlog time ";
/* The subcommands of CLIENT that do not concern reads, writes or blocked clients, which the module takes over. */
static const char CLIENT_LOCALS[] = " capa getname help id info kill list no-evict setinfo setname ";
static const char READS[] =
    " bitcount bitpos dbsize exists get getbit getrange hexists hget hgetall hkeys hlen hmget hrandfield hscan hstrlen "
    "hvals keys lcs lindex llen lpos lrange mget randomkey scan scard sdiff sinter sintercard sismember smembers "
    "smismember srandmember sscan strlen substr sunion type zcard zcount zdiff zinter zintercard zlexcount zmscore "
    "zrandmember zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan "
    "zscore zunion ";
/* TTL and related commands are treated as writes, because only commands in the log have a timestamp. */
static const char WRITES[] =
    " append bitfield bitop decr decrby del expire expireat expiretime flushall flushdb getdel getex getset hdel "
    "hincrby hincrbyfloat hmset hset hsetnx incr incrby incrbyfloat linsert lmove lmpop lpop lpush lpushx lrem lset "
    "ltrim mset msetnx persist pexpire pexpireat pexpiretime psetex pttl rename renamenx rpop rpoplpush rpush rpushx "
    "sadd sdiffstore set setbit setex setnx setrange sinterstore smove spop srem sunionstore ttl unlink zadd "
    "zdiffstore zincrby zinterstore zmpop zpopmax zpopmin zrangestore zrem zremrangebylex zremrangebyrank "
    "zremrangebyscore zunionstore ";

static const char *text(const String *word) {
    return vk.StringPtrLen(word, NULL);
}

/*
 * Returns whether `word` is in `names`, a list with a space before and after each name. As in Valkey, the comparison is
 * case-insensitive and stops at a NUL.
 */
static bool is_one_of(const String *word, const char *names) {
    char wanted[24] = " ";
    char *end = wanted + 1;
    for (const char *letter = word ? text(word) : ""; *letter != 0; letter++) {
        if (*letter <= ' ' || end == wanted + sizeof wanted - 2) return false;
        *end++ = (char)tolower(*letter);
    }
    *end = ' ';
    return strstr(names, wanted) != NULL;
}

/* ---- Key expiration ---- */

/* Added to every deadline that is passed to Valkey, so that Valkey's own clock never expires a key. */
static const long long SHIFT_MS = 1LL << 52;
static const long long MAX_TIME_MS = 1LL << 50;

/* The current command's wall time and the earliest key deadline, in milliseconds since the Unix epoch. */
static long long now;
static long long first_due = INT64_MAX;

static long long take_integer(Reply *reply) {
    long long value = vk.CallReplyInteger(reply);
    vk.FreeCallReply(reply);
    return value;
}

/* Records a key's deadline, if it has one. The record can become stale, so `expire_keys` checks the key again. */
static void record_deadline(String *key) {
    long long deadline = take_integer(vk.Call(data, "PEXPIRETIME", "s", key));
    if (deadline < 0) return;
    vk.FreeCallReply(vk.Call(internal, "ZADD", "cls", "deadlines", deadline - SHIFT_MS, key));
    if (deadline - SHIFT_MS < first_due) first_due = deadline - SHIFT_MS;
}

static void find_first_due(void) {
    Reply *first = vk.Call(internal, "ZRANGE", "cllc", "deadlines", 0LL, 0LL, "WITHSCORES");
    size_t length;
    /* The score is not NUL-terminated, but strtod stops at the protocol's line break. */
    const char *score =
        vk.CallReplyLength(first) ? vk.CallReplyStringPtr(vk.CallReplyArrayElement(first, 1), &length) : NULL;
    first_due = score ? (long long)strtod(score, NULL) : INT64_MAX;
    vk.FreeCallReply(first);
}

static void expire_keys(void) {
    if (now < first_due) return;

    Reply *due = vk.Call(internal, "ZRANGEBYSCORE", "ccl", "deadlines", "-inf", now);
    for (size_t i = 0; i < vk.CallReplyLength(due); i++) {
        size_t length;
        const char *key = vk.CallReplyStringPtr(vk.CallReplyArrayElement(due, i), &length);
        long long deadline = take_integer(vk.Call(data, "PEXPIRETIME", "b", key, length));
        if (deadline >= 0 && deadline - SHIFT_MS <= now) vk.FreeCallReply(vk.Call(data, "UNLINK", "b", key, length));
    }
    vk.FreeCallReply(due);

    vk.FreeCallReply(vk.Call(internal, "ZREMRANGEBYSCORE", "ccl", "deadlines", "-inf", now));
    find_first_due();
}

static void replace(String **word, String *replacement) {
    vk.FreeString(NULL, *word);
    *word = replacement;
}

/*
 * Replaces a time argument with the shifted absolute deadline for Valkey. Returns false if the time is invalid. `unit`
 * is an option or command name such as PX or EXPIREAT.
 */
static bool shift(const String *unit, String **time, long long minimum) {
    long long scale = tolower((unsigned char)*text(unit)) == 'p' ? 1 : 1000;
    long long value;
    if (vk.StringToLongLong(*time, &value) != 0) return false;
    if (value < minimum || value > MAX_TIME_MS / scale) return false;

    bool is_absolute = strcasestr(text(unit), "at") != NULL;
    long long deadline = value * scale + (is_absolute ? 0 : now);
    replace(time, vk.CreateStringFromLongLong(NULL, SHIFT_MS + deadline));
    return true;
}

enum timing { UNTIMED, TIMED, INVALID };

/* Rewrites a command that sets a TTL to use a shifted absolute deadline. `words` must have room for one more word. */
static enum timing rewrite_times(String **words, int *count) {
    if (*count >= 3 && is_one_of(*words, " expire pexpire expireat pexpireat ")) {
        if (!shift(words[0], &words[2], -MAX_TIME_MS / 1000)) return INVALID;
        replace(&words[0], vk.CreateString(NULL, "PEXPIREAT", 9));
        return TIMED;
    }

    /* "SETEX key time value" becomes "SET key value PXAT deadline". */
    if (*count == 4 && is_one_of(*words, " setex psetex ")) {
        if (!shift(words[0], &words[2], 1)) return INVALID;
        words[(*count)++] = words[2];
        words[2] = words[3];
        words[3] = vk.CreateString(NULL, "PXAT", 4);
        replace(&words[0], vk.CreateString(NULL, "SET", 3));
        return TIMED;
    }

    if (!is_one_of(*words, " set getex ")) return UNTIMED;

    enum timing timing = UNTIMED;
    int first_option = is_one_of(*words, " set ") ? 3 : 2;
    for (int i = first_option; i + 1 < *count; i++) {
        if (is_one_of(words[i], " ex px exat pxat ")) {
            if (!shift(words[i], &words[i + 1], 1)) return INVALID;
            replace(&words[i++], vk.CreateString(NULL, "PXAT", 4));
            timing = TIMED;
        } else if (!is_one_of(words[i], " nx xx get keepttl ")) {
            i++; /* Skip the value of an option such as IFEQ. */
        }
    }
    return timing;
}

/* Implements TTL, PTTL, EXPIRETIME and PEXPIRETIME. */
static long long time_to_live(const String *name, String *key) {
    long long time = take_integer(vk.Call(data, "PEXPIRETIME", "s", key));
    if (time < 0) return time;
    time -= SHIFT_MS + (is_one_of(name, " ttl pttl ") ? now : 0);
    return is_one_of(name, " ttl expiretime ") ? (time + 500) / 1000 : time;
}

/* ---- Command execution. `client` receives the reply, and is NULL except on the server it is connected to. ---- */

/*
 * Implements a deterministic SPOP. Valkey would pick different members on each server, so this sorts the members and
 * derives the starting position from the revision.
 */
static void pop_members(Context *client, String **words, int count, uint64_t revision) {
    long long wanted = 1;
    Reply *size = vk.Call(data, "SCARD", "sE", words[1]);
    if (count > 3 || (count == 3 && (vk.StringToLongLong(words[2], &wanted) != 0 || wanted < 0))) {
        if (client) vk.ReplyWithErrorFormat(client, "ERR SPOP requires a key and an optional non-negative count");
    } else if (vk.CallReplyType(size) == REPLY_ERROR) {
        if (client) vk.ReplyWithCallReply(client, size);
    } else {
        Reply *sorted = vk.Call(data, "ZUNION", "ls", 1LL, words[1]);
        size_t total = vk.CallReplyLength(sorted);
        size_t taken = (size_t)wanted < total ? (size_t)wanted : total;
        if (client && count == 3) vk.ReplyWithSet(client, (long)taken);
        if (client && count == 2 && total == 0) vk.ReplyWithNull(client);

        uint64_t start = (revision * 0x9e3779b97f4a7c15) >> 32;
        for (size_t i = 0; i < taken; i++) {
            Reply *member = vk.CallReplyArrayElement(sorted, (start + i) % total);
            size_t length;
            const char *bytes = vk.CallReplyStringPtr(member, &length);
            vk.FreeCallReply(vk.Call(data, "SREM", "sb", words[1], bytes, length));
            if (client) vk.ReplyWithCallReply(client, member);
        }
        vk.FreeCallReply(sorted);
    }
    vk.FreeCallReply(size);
}

static void execute(Context *client, bool is_resp3, String **words, int *count, uint64_t revision) {
    enum timing timing = rewrite_times(words, count);
    if (timing == INVALID) {
        if (client) vk.ReplyWithErrorFormat(client, "ERR invalid expire time in '%s' command", text(*words));
    } else if (*count == 2 && is_one_of(*words, " ttl pttl expiretime pexpiretime ")) {
        if (client) vk.ReplyWithLongLong(client, time_to_live(words[0], words[1]));
    } else if (*count >= 2 && is_one_of(*words, " spop ")) {
        pop_members(client, words, *count, revision);
    } else {
        Reply *reply = vk.Call(data, text(*words), is_resp3 ? "vE3" : "vE", words + 1, (size_t)*count - 1);
        if (client) vk.ReplyWithCallReply(client, reply);
        vk.FreeCallReply(reply);
        if (timing == TIMED) record_deadline(words[1]);
        if (*count == 3 && is_one_of(*words, " rename renamenx ")) record_deadline(words[2]);
    }
}

/*
 * A blocked client's request. The struct's address serves as the request tag. `bytes` holds the words of the command,
 * each prefixed with its length as a little-endian uint32_t.
 */
typedef struct request {
    Blocked *client;
    struct request *next;
    bool is_resp3;
    size_t length;
    uint8_t bytes[];
} request;

static void finish_reply(request *pending, Context *client) {
    vk.FreeThreadSafeContext(client);
    vk.UnblockClient(pending->client, NULL);
    pending->client = NULL;
}

/*
 * Decodes and runs a command, and replies to `pending` unless it is NULL. Returns false if the command is malformed or
 * is not in `names`.
 */
static bool run(const char *names, const uint8_t *bytes, size_t length, uint64_t revision, request *pending) {
    String **words = vk.Alloc((length / sizeof(uint32_t) + 1) * sizeof *words);
    int count = 0;
    while (length >= sizeof(uint32_t)) {
        uint32_t size;
        memcpy(&size, bytes, sizeof size);
        size = le32toh(size);
        if (size > length - sizeof size) break;
        words[count++] = vk.CreateString(NULL, (const char *)bytes + sizeof size, size);
        bytes += sizeof size + size;
        length -= sizeof size + size;
    }

    bool is_known = length == 0 && count > 0 && is_one_of(words[0], names);
    if (is_known) {
        Context *client = pending ? vk.GetThreadSafeContext(pending->client) : NULL;
        execute(client, pending && pending->is_resp3, words, &count, revision);
        if (pending) finish_reply(pending, client);
    }

    while (count > 0) vk.FreeString(NULL, words[--count]);
    vk.Free(words);
    return is_known;
}

/* ---- The state machine ---- */

static bool is_leader;

/* A tick only advances time. Results are not stored, because the proposing server replies to its client directly. */
static size_t apply(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
    for (size_t i = 0; i < count; i++) {
        const raft_command *command = &commands[i];
        request *pending = command->flags & RAFT_COMMAND_PROPOSED_HERE ? (request *)command->tag : NULL;
        now = (long long)(command->wall_time / 1000000);
        expire_keys();
        if (!(command->flags & RAFT_COMMAND_TICK) &&
            !run(WRITES, command->data, command->length, command->revision, pending)) {
            raft_apply_results_reject(results, i, 1, "the Valkey module does not support this command");
        }
        expire_keys();
    }
    return count;
}

/* Requests a tick at the earliest deadline, so that keys expire even when no client is writing. */
static void deadline(void *user, raft_time *next) {
    if ((uint64_t)first_due < UINT64_MAX / 1000000) next->wall_time = (uint64_t)first_due * 1000000;
}

static void complete_request(request *pending, uint32_t outcome, int32_t status) {
    /* An applied write has already been answered. A read has passed its barrier and can run now. */
    if (pending->client && status == RAFT_OK) run(READS, pending->bytes, pending->length, 0, pending);
    if (pending->client == NULL) return;

    /* Any other request has either failed or is a RAFT DIGESTS. */
    Context *client = vk.GetThreadSafeContext(pending->client);
    raft_consistency_check *check = NULL;
    if (status == RAFT_OK) status = raft_group_last_consistency_check(group, &check, NULL);
    if (status == RAFT_OK) {
        vk.ReplyWithSimpleString(client, raft_enum_name(RAFT_ENUM_CHECK, raft_consistency_check_result(check)));
    } else {
        const char *code = outcome == RAFT_OUTCOME_NOT_APPLIED ? "TRYAGAIN" : "UNKNOWN";
        vk.ReplyWithErrorFormat(client, "%s %s", code, raft_enum_name(RAFT_ENUM_STATUS, status));
    }

    raft_consistency_check_free(check);
    finish_reply(pending, client);
}

/* Completes and frees a linked list of requests. */
static void complete_requests(request *pending, uint32_t outcome, int32_t status) {
    while (pending != NULL) {
        complete_request(pending, outcome, status);
        request *next = pending->next;
        vk.Free(pending);
        pending = next;
    }
}

static void completed(void *user, const raft_completion *completions, size_t count) {
    for (size_t i = 0; i < count; i++) {
        complete_requests((request *)completions[i].tag, completions[i].outcome, completions[i].status);
    }
}

static void on_event(void *user, const raft_event *event) {
    if (event->kind == RAFT_EVENT_ROLE) is_leader = event->role == RAFT_ROLE_LEADER;
    vk.Log(data, event->kind == RAFT_EVENT_ROLE ? "notice" : "warning", "%s", event->message);
}

/* Valkey's built-in digest covers both databases and does not depend on hash table order. */
static int32_t digest(void *user, uint8_t *bytes) {
    Reply *reply = vk.Call(data, "DEBUG", "cE", "DIGEST");
    size_t length = 0;
    const char *digits = vk.CallReplyType(reply) == REPLY_ERROR ? "" : vk.CallReplyStringPtr(reply, &length);
    memcpy(bytes, digits, length < RAFT_DIGEST_BYTES ? length : RAFT_DIGEST_BYTES);
    vk.FreeCallReply(reply);
    return length > 0 ? 0 : raft_fail("DEBUG DIGEST failed");
}

/* ---- Snapshots: a child process writes an RDB file. The file is unlinked, so a crash leaves nothing behind. ---- */

static struct {
    int file;
    int child; /* the child's PID while it runs, then 0 on success or -1 on failure */
} snapshot;

static int open_temporary_file(void) {
    char name[] = "raft-XXXXXX";
    int file = mkstemp(name);
    if (file >= 0) unlink(name);
    return file;
}

static int with_rdb(int (*save_or_load)(Context *, RdbStream *, int), int file) {
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", file);
    RdbStream *stream = vk.RdbStreamCreateFromFile(path);
    int status = save_or_load(data, stream, 0);
    vk.RdbStreamFree(stream);
    return status;
}

static void on_child_exit(int code, int signal, void *user) {
    snapshot.child = code == 0 && signal == 0 ? 0 : -1;
}

static void snapshot_release(void *user, void *unused) {
    if (snapshot.child > 0) vk.KillForkChild(snapshot.child);
    close(snapshot.file);
}

static int32_t snapshot_begin(void *user, void **unused) {
    snapshot.file = open_temporary_file();
    if (snapshot.file < 0) return raft_fail("cannot create a temporary file in Valkey's directory");

    snapshot.child = vk.Fork(on_child_exit, NULL);
    if (snapshot.child == 0) {
        /* This is the child process. */
        int status = with_rdb(vk.RdbSave, snapshot.file);
        vk.ExitFromChild(status);
    }
    if (snapshot.child > 0) return 0;

    close(snapshot.file);
    return raft_fail("cannot fork a Valkey child process for the snapshot");
}

static int32_t snapshot_write(void *user, void *unused, uint8_t *buffer, size_t capacity, size_t *written, bool *done) {
    if (snapshot.child > 0) return 0; /* The child is still writing. The library will call again. */

    ssize_t length = snapshot.child < 0 ? -1 : read(snapshot.file, buffer, capacity);
    if (length < 0) return raft_fail("cannot write or read the RDB file: see Valkey's log");
    *written = (size_t)length;
    *done = length == 0;
    return 0;
}

static bool copy_to_file(raft_snapshot_reader *reader, int file) {
    static uint8_t buffer[1 << 18];
    size_t length;
    do {
        if (raft_snapshot_reader_read(reader, buffer, sizeof buffer, &length) != RAFT_OK) return false;
        if (write(file, buffer, length) != (ssize_t)length) return false;
    } while (length > 0);
    return true;
}

static int32_t restore(void *user, raft_snapshot_reader *reader) {
    bool is_loaded = false;
    int file = open_temporary_file();
    if (file >= 0) {
        if (copy_to_file(reader, file)) is_loaded = with_rdb(vk.RdbLoad, file) == 0;
        close(file);
    }

    find_first_due();
    return is_loaded ? 0 : raft_fail("cannot copy the snapshot to Valkey's directory or load it: see Valkey's log");
}

/* ---- Submitting requests. They are batched until Valkey's event loop is about to sleep. ---- */

static raft_proposal writes[MAX_BATCH_SIZE];
static size_t write_count;
/* A linked list of reads. They can share one read barrier, because they all arrived before it is submitted. */
static request *readers;

static void submit(void) {
    if (write_count > 0) {
        int32_t status = raft_group_propose_submit(group, writes, write_count, sizeof(raft_proposal), TIMEOUT_MS, NULL);
        if (status != RAFT_OK) {
            for (size_t i = 0; i < write_count; i++) {
                complete_requests((request *)writes[i].tag, RAFT_OUTCOME_NOT_APPLIED, status);
            }
        }
    }

    if (readers != NULL) {
        raft_read barrier = {.tag = (uintptr_t)readers, .consistency = RAFT_READ_LINEARIZABLE};
        int32_t status = raft_group_read_barrier_submit(group, &barrier, 1, sizeof(raft_read), TIMEOUT_MS, NULL);
        if (status != RAFT_OK) complete_requests(readers, RAFT_OUTCOME_NOT_APPLIED, status);
    }
    write_count = 0;
    readers = NULL;
}

static request *block(Context *client, size_t length) {
    request *pending = vk.Alloc(sizeof *pending + length);
    *pending = (request){.client = vk.BlockClient(client, NULL, NULL, NULL, 0),
                         .is_resp3 = vk.GetContextFlags(client) & RESP3};
    return pending;
}

/* The command filter, which Valkey calls before every command. It rewrites "SET a 1" to "RAFT.CALL SET a 1". */
static void intercept(Filter *filter) {
    String *name = vk.CommandFilterArgGet(filter, 0);
    String *first = vk.CommandFilterArgGet(filter, 1);
    if (is_one_of(name, LOCALS)) return;
    if (is_one_of(name, " client ") && is_one_of(first, CLIENT_LOCALS)) return;
    if (is_one_of(name, " config ") && is_one_of(first, " get ")) return;
    if (is_one_of(name, " select ") && is_one_of(first, " 0 ")) return;
    vk.CommandFilterArgInsert(filter, 0, vk.CreateString(NULL, "raft.call", 9));
}

/* Implements RAFT.CALL: validates the wrapped command, blocks the client, and adds the request to the batch. */
static int call_command(Context *client, String **words, int count) {
    String *name = count > 1 ? words[1] : words[0];
    bool is_write = is_one_of(name, WRITES);
    const char *unsupported = is_write || is_one_of(name, READS) ? NULL : text(name);
    if (vk.GetContextFlags(client) & IN_MULTI) unsupported = "MULTI";
    if (count > 2 && is_one_of(name, " client ")) {
        return vk.ReplyWithErrorFormat(client, "ERR 'CLIENT %.64s' is not available under Raft", text(words[2]));
    }
    if (unsupported) return vk.ReplyWithErrorFormat(client, "ERR '%.64s' is not available under Raft", unsupported);

    /* A dry run checks the number of arguments and the user's ACL permissions. */
    Reply *dry_run = vk.Call(client, text(words[1]), "vCD", words + 2, (size_t)count - 2);
    bool is_rejected = vk.CallReplyType(dry_run) == REPLY_ERROR;
    if (is_rejected) vk.ReplyWithCallReply(client, dry_run);
    if (dry_run != NULL) vk.FreeCallReply(dry_run);
    if (is_rejected) return 0;

    size_t length = 0;
    for (int i = 1; i < count; i++) {
        size_t size;
        vk.StringPtrLen(words[i], &size);
        length += sizeof(uint32_t) + size;
    }
    if (length > MAX_COMMAND_BYTES) {
        return vk.ReplyWithErrorFormat(client, "ERR a command can be at most 8 MiB under Raft");
    }

    /* Encode the command as length-prefixed words. */
    request *pending = block(client, length);
    for (int i = 1; i < count; i++) {
        size_t size;
        const char *word = vk.StringPtrLen(words[i], &size);
        uint32_t prefix = htole32((uint32_t)size);
        memcpy(pending->bytes + pending->length, &prefix, sizeof prefix);
        memcpy(pending->bytes + pending->length + sizeof prefix, word, size);
        pending->length += sizeof prefix + size;
    }

    /* The library accepts or rejects a batch as a whole, so a large command is submitted separately. */
    bool is_large = length > MAX_COMMAND_BYTES / MAX_BATCH_SIZE;
    if (is_large || write_count == MAX_BATCH_SIZE) submit();
    if (is_write) {
        writes[write_count++] = (raft_proposal){.tag = (uintptr_t)pending, .data = pending->bytes, .length = length};
    } else {
        pending->next = readers;
        readers = pending;
    }
    if (is_large) submit();
    return 0;
}

static int admin_command(Context *client, String **words, int count) {
    String *verb = count == 2 && !(vk.GetContextFlags(client) & IN_MULTI) ? words[1] : NULL;
    if (is_one_of(verb, " role ")) return vk.ReplyWithSimpleString(client, is_leader ? "leader" : "follower");
    if (!is_one_of(verb, " digests ")) return vk.ReplyWithErrorFormat(client, "ERR use RAFT ROLE or RAFT DIGESTS");

    request *pending = block(client, 0);
    int32_t status = raft_group_check_consistency_submit(group, (uintptr_t)pending, 60000, NULL);
    if (status != RAFT_OK) complete_requests(pending, RAFT_OUTCOME_NOT_APPLIED, status);
    return 0;
}

/* ---- Valkey's event loop ---- */

static void before_sleep(Context *context, Event event, uint64_t subevent, void *unused) {
    if (subevent == BEFORE_SLEEP) submit();
}

/*
 * Runs callbacks for up to 5 ms before Valkey returns to its clients. Valkey also calls this reentrantly while
 * `restore` is loading a snapshot, and the library rejects that nested call.
 */
static void dispatch(int descriptor, void *user, int mask) {
    raft_server_dispatch(server, 0, 5, 0, NULL, NULL);
}

/* Valkey loads its RDB file after its modules, so the check for an empty initial state is deferred to this timer. */
static void on_startup(Context *context, void *user) {
    raft_descriptor descriptor = -1;
    raft_server_descriptor(server, &descriptor, NULL);

    bool is_empty = take_integer(vk.Call(data, "DBSIZE", "")) + take_integer(vk.Call(internal, "DBSIZE", "")) == 0;
    if (!is_empty) {
        vk.Log(context, "warning", "Valkey has loaded keys that are not replicated: move its RDB file away");
        exit(1);
    }

    if (vk.EventLoopAdd(descriptor, READABLE, dispatch, NULL) != 0) exit(1);
}

/* The module arguments are: ID ADDRESS bootstrap|join ADDRESS,ADDRESS,... [SETTING VALUE]... */
static int32_t open_group(uint64_t id, String **words, int count, raft_error **error) {
    raft_member members[16];
    const char *addresses[16];
    size_t size = 0;
    for (char *rest = strdupa(text(words[3])); rest != NULL && size < 16; size++) {
        addresses[size] = strsep(&rest, ",");
        members[size] = (raft_member){.id = size + 1, .address = addresses[size]};
    }

    raft_group_options start = {RAFT_GROUP_OPTIONS_INIT, .mode = RAFT_START_BOOTSTRAP, .members = members,
                                .member_count = size};
    if (is_one_of(words[2], " join ")) {
        start = (raft_group_options){RAFT_GROUP_OPTIONS_INIT, .mode = RAFT_START_JOIN, .contacts = addresses,
                                     .contact_count = size};
    }
    start.group = 1;

    raft_state_machine machine = {RAFT_STATE_MACHINE_INIT,
                                  .apply = apply,
                                  .deadline = deadline,
                                  .completed = completed,
                                  .event = on_event,
                                  .digest = digest,
                                  .snapshot_begin = snapshot_begin,
                                  .snapshot_write = snapshot_write,
                                  .snapshot_release = snapshot_release,
                                  .restore = restore};

    raft_config *config = NULL;
    int32_t status = raft_config_new("valkey", id, "raft", text(words[1]), &config, error);
    for (int i = 4; i < count && status == RAFT_OK; i += 2) {
        status = raft_config_set(config, text(words[i]), text(words[i + 1]), error);
    }
    if (status == RAFT_OK) status = raft_config_set(config, "dispatch", "host", error);

    if (status == RAFT_OK) status = raft_server_open(config, &server, error);
    if (status == RAFT_OK) status = raft_server_start_group(server, &start, &machine, &group, error);
    raft_config_free(config);
    return status;
}

static int fail(Context *context, const char *reason) {
    vk.Log(context, "warning", "%s", reason);
    raft_server_free(server, NULL);
    return 1;
}

int ValkeyModule_OnLoad(Context *context, String **words, int count) {
    long long id = 0;
    raft_error *error = NULL;
    if (!find_api(context)) return 1;
    vk.SetModuleAttribs(context, "raft", 1, 1);
    if (count < 4 || count % 2 || vk.StringToLongLong(words[0], &id) != 0 || !is_one_of(words[2], " bootstrap join ")) {
        return fail(context,
                    "usage: --loadmodule raft.so ID ADDRESS bootstrap|join ADDRESS,ADDRESS,... [SETTING VALUE]...");
    }

    data = vk.GetDetachedThreadSafeContext(context);
    internal = vk.GetDetachedThreadSafeContext(context);
    if ((vk.GetContextFlags(context) & (AT_START | INCOMPATIBLE_FLAGS)) != AT_START || vk.SelectDb(internal, 1) != 0) {
        return fail(context,
                    "only Raft may change or keep the data: load the module at startup, with save \"\" and two "
                    "databases or more, and without appendonly, maxmemory, replicaof and cluster-enabled");
    }

    if (open_group((uint64_t)id, words, count, &error) != RAFT_OK) return fail(context, raft_error_message(error));
    vk.RegisterCommandFilter(context, intercept, FILTER_NOT_OWN_CALLS);
    vk.CreateTimer(context, 0, on_startup, NULL);

    int status = vk.CreateCommand(context, "raft.call", call_command, "", 0, 0, 0);
    if (status == 0) status = vk.CreateCommand(context, "raft", admin_command, "admin", 0, 0, 0);
    if (status == 0) status = vk.SubscribeToServerEvent(context, (Event){EVENT_LOOP, 1}, before_sleep);
    if (status != 0) return fail(context, "cannot register RAFT and RAFT.CALL: another module already defines them");
    return 0;
}
