/*
 * JNI glue between Native.java and the C API. It only converts arguments and results. Strings are passed as
 * NUL-terminated UTF-8 byte arrays, because JNI strings use modified UTF-8.
 */
#include <jni.h>
#include <stdlib.h>
#include <string.h>

#include <raft/unstable/bindings.h>

#define NATIVE(type, name) JNIEXPORT type JNICALL Java_libraft_engine_Native_##name

/* A Java byte array, borrowed for the duration of a call. */
typedef struct bytes {
    jbyteArray array;
    jbyte *data;
    jsize length;
} bytes;

static bytes borrow(JNIEnv *env, jbyteArray array) {
    bytes borrowed = {array, NULL, 0};
    if (array != NULL) {
        borrowed.length = (*env)->GetArrayLength(env, array);
        borrowed.data = (*env)->GetByteArrayElements(env, array, NULL);
    }
    return borrowed;
}

static void release_bytes(JNIEnv *env, bytes borrowed) {
    if (borrowed.data != NULL) (*env)->ReleaseByteArrayElements(env, borrowed.array, borrowed.data, JNI_ABORT);
}

static const char *text(bytes borrowed) {
    return (const char *)borrowed.data;
}

/* A borrowed array of Java byte arrays. */
typedef struct list {
    bytes *arrays;
    const char **texts;
    size_t count;
} list;

static list borrow_all(JNIEnv *env, jobjectArray arrays) {
    size_t count = (size_t)(*env)->GetArrayLength(env, arrays);
    /* Each element stays referenced until the call returns. */
    (*env)->EnsureLocalCapacity(env, (jint)count + 16);
    list all = {calloc(count + 1, sizeof *all.arrays), calloc(count + 1, sizeof *all.texts), count};
    for (size_t i = 0; i < count; i++) {
        all.arrays[i] = borrow(env, (*env)->GetObjectArrayElement(env, arrays, (jsize)i));
        all.texts[i] = text(all.arrays[i]);
    }
    return all;
}

static void release_list(JNIEnv *env, list all) {
    for (size_t i = 0; i < all.count; i++) release_bytes(env, all.arrays[i]);
    free(all.arrays);
    free(all.texts);
}

/* Alternating key and value pointers have the same layout as an array of raft_setting. */
#define SETTINGS(pairs) ((const raft_setting *)(pairs).texts)

static jbyteArray copy(JNIEnv *env, const void *data, size_t length) {
    jbyteArray array = (*env)->NewByteArray(env, (jsize)length);
    if (array != NULL && length > 0) (*env)->SetByteArrayRegion(env, array, 0, (jsize)length, data);
    return array;
}

/* Stores a copy of `data` in `parts`. Does nothing if an earlier allocation left an exception pending. */
static void store(JNIEnv *env, jobjectArray parts, size_t position, const void *data, size_t length) {
    if ((*env)->ExceptionCheck(env)) return;
    jbyteArray part = copy(env, data, length);
    if (part != NULL) (*env)->SetObjectArrayElement(env, parts, (jsize)position, part);
    (*env)->DeleteLocalRef(env, part);
}

/* Throws `error` as a RaftException and frees it. */
static void throw_error(JNIEnv *env, raft_error *error) {
    jclass class = (*env)->FindClass(env, "libraft/engine/RaftException");
    if (class != NULL) {
        jmethodID make = (*env)->GetStaticMethodID(env, class, "make", "(IIJI[B)Llibraft/engine/RaftException;");
        const char *message = raft_error_message(error);
        jbyteArray copied = copy(env, message, strlen(message));
        jobject exception = (*env)->CallStaticObjectMethod(
            env, class, make, (jint)raft_error_code(error), (jint)raft_error_outcome(error),
            (jlong)raft_error_leader(error), (jint)raft_error_rejection_code(error), copied);
        if (!(*env)->ExceptionCheck(env)) (*env)->Throw(env, exception);
    }
    raft_error_free(error);
}

#define TRY(call)                                                                                                      \
    do {                                                                                                               \
        raft_error *error = NULL;                                                                                      \
        if ((call) != RAFT_OK) throw_error(env, error);                                                                \
    } while (0)

/* Copies a deadline's two times to `into` and returns `into`, or returns NULL if there is no deadline. */
static const raft_time *deadline_of(JNIEnv *env, jlongArray input, raft_time *into) {
    if (input == NULL) return NULL;
    jlong times[2];
    (*env)->GetLongArrayRegion(env, input, 0, 2, times);
    *into = (raft_time){(uint64_t)times[0], (uint64_t)times[1]};
    return into;
}

/* ---- Servers ---- */

NATIVE(jlong, open)
(JNIEnv *env, jclass class, jbyteArray cluster, jlong id, jbyteArray directory, jbyteArray listen,
 jobjectArray settings) {
    bytes texts[] = {borrow(env, cluster), borrow(env, directory), borrow(env, listen)};
    list pairs = borrow_all(env, settings);
    raft_config *config = NULL;
    raft_server *server = NULL;
    raft_error *error = NULL;

    int32_t status = raft_config_new(text(texts[0]), (uint64_t)id, text(texts[1]), text(texts[2]), &config, &error);
    for (size_t i = 0; i + 1 < pairs.count && status == RAFT_OK; i += 2) {
        status = raft_config_set(config, pairs.texts[i], pairs.texts[i + 1], &error);
    }
    release_list(env, pairs);

    if (status == RAFT_OK) status = raft_server_open(config, &server, &error);
    for (int i = 0; i < 3; i++) release_bytes(env, texts[i]);
    raft_config_free(config);
    if (status != RAFT_OK) throw_error(env, error);
    return (jlong)(intptr_t)server;
}

/* Returns the group handle, or a raft_kv handle if `coordination` is not NULL. */
NATIVE(jlong, start)
(JNIEnv *env, jclass class, jlong server, jlong group, jint mode, jlongArray ids, jobjectArray addresses,
 jobjectArray shared, jobjectArray coordination, jlongArray deadline, jlong applied, jint oldest_version, jint version,
 jbyteArray backup_path, jlong backup_group) {
    bool is_new = mode != RAFT_START_RESTART && mode != RAFT_START_JOIN;
    bytes backup = borrow(env, backup_path);
    list contacts = borrow_all(env, addresses);
    size_t count = contacts.count;
    jlong *numbers = (*env)->GetLongArrayElements(env, ids, NULL);
    raft_member *members = calloc(count + 1, sizeof *members);
    for (size_t i = 0; i < count && is_new; i++) {
        members[i] =
            (raft_member){.id = (uint64_t)numbers[i], .address = contacts.texts[i], .priority = RAFT_PRIORITY_DEFAULT};
    }

    raft_group_options start = {RAFT_GROUP_OPTIONS_INIT,     .group = (uint64_t)group,
                                .mode = (uint32_t)mode,      .applied_revision = (uint64_t)applied,
                                .backup_path = text(backup), .backup_group = (uint64_t)backup_group};
    raft_time next;
    const raft_time *first = deadline_of(env, deadline, &next);
    list settings = borrow_all(env, shared);
    if (is_new) {
        start.members = members, start.member_count = count;
        start.settings = SETTINGS(settings), start.setting_count = settings.count / 2;
    }
    if (mode == RAFT_START_JOIN) start.contacts = contacts.texts, start.contact_count = count;

    raft_group *started = NULL;
    raft_kv *client = NULL;
    if (coordination == NULL) {
        TRY(raft_server_start_polled_group((raft_server *)(intptr_t)server, &start, first, (uint32_t)oldest_version,
                                           (uint32_t)version, &started, &error));
    } else {
        list kv_settings = borrow_all(env, coordination);
        TRY(raft_server_start_coordination((raft_server *)(intptr_t)server, &start, SETTINGS(kv_settings),
                                           kv_settings.count / 2, &client, &error));
        release_list(env, kv_settings);
    }

    release_list(env, settings);
    release_list(env, contacts);
    release_bytes(env, backup);
    (*env)->ReleaseLongArrayElements(env, ids, numbers, JNI_ABORT);
    free(members);
    return coordination == NULL ? (jlong)(intptr_t)started : (jlong)(intptr_t)client;
}

NATIVE(void, close)(JNIEnv *env, jclass class, jlong server) {
    TRY(raft_server_close((raft_server *)(intptr_t)server, &error));
}

NATIVE(void, free)(JNIEnv *env, jclass class, jlong server) {
    TRY(raft_server_free((raft_server *)(intptr_t)server, &error));
}

NATIVE(void, reloadCredentials)(JNIEnv *env, jclass class, jlong server) {
    TRY(raft_server_reload_credentials((raft_server *)(intptr_t)server, &error));
}

NATIVE(void, set)(JNIEnv *env, jclass class, jlong server, jobjectArray settings) {
    list pairs = borrow_all(env, settings);
    TRY(raft_server_set((raft_server *)(intptr_t)server, SETTINGS(pairs), pairs.count / 2, &error));
    release_list(env, pairs);
}

NATIVE(jbyteArray, metrics)(JNIEnv *env, jclass class, jlong server) {
    raft_result *result = NULL;
    TRY(raft_server_metrics((raft_server *)(intptr_t)server, &result, &error));
    if (result == NULL) return NULL;
    jbyteArray page = copy(env, raft_result_data(result), raft_result_length(result));
    raft_result_free(result);
    return page;
}

NATIVE(jbyteArray, secret)(JNIEnv *env, jclass class) {
    char secret[RAFT_SECRET_SIZE] = "";
    TRY(raft_secret_generate(secret, sizeof secret, &error));
    return (*env)->ExceptionCheck(env) ? NULL : copy(env, secret, strlen(secret));
}

NATIVE(jbyteArray, version)(JNIEnv *env, jclass class) {
    const char *version = raft_library_version_text();
    return copy(env, version, strlen(version));
}

/* ---- Work ---- */

/*
 * Waits for the next task and stores its pointer and scalar fields in `into`. Returns the item and data buffers, or
 * NULL once the server or client is closed.
 */
NATIVE(jobjectArray, next)(JNIEnv *env, jclass class, jlong handle, jboolean is_client, jlongArray into) {
    const raft_work *work = NULL;
    while (work == NULL) {
        int32_t status =
            is_client ? raft_client_poll((raft_client *)(intptr_t)handle, sizeof(raft_work_item), -1, &work, NULL)
                      : raft_server_poll((raft_server *)(intptr_t)handle, sizeof(raft_work_item), -1, &work, NULL);
        if (status != RAFT_OK) return NULL;
    }

    jlong fields[] = {(jlong)(intptr_t)work,         work->kind,     (jlong)work->item_count,
                      (jlong)(intptr_t)work->writer, work->may_wait, (jlong)work->waited_through,
                      (jlong)work->revision};
    (*env)->SetLongArrayRegion(env, into, 0, sizeof fields / sizeof *fields, fields);

    jobjectArray buffers = (*env)->NewObjectArray(env, 2, (*env)->FindClass(env, "java/nio/ByteBuffer"), NULL);
    if (buffers == NULL) return NULL;
    if (work->item_count > 0) {
        jlong length = (jlong)(work->item_count * sizeof *work->items);
        (*env)->SetObjectArrayElement(env, buffers, 0, (*env)->NewDirectByteBuffer(env, (void *)work->items, length));
    }
    if (work->length > 0) {
        (*env)->SetObjectArrayElement(env, buffers, 1,
                                      (*env)->NewDirectByteBuffer(env, (void *)work->data, (jlong)work->length));
    }
    return buffers;
}

/* Returns an event's struct and message. */
NATIVE(jobjectArray, event)(JNIEnv *env, jclass class, jlong work) {
    const raft_event *event = ((const raft_work *)(intptr_t)work)->event;
    jobjectArray parts = (*env)->NewObjectArray(env, 2, (*env)->FindClass(env, "[B"), NULL);
    store(env, parts, 0, event, sizeof *event);
    store(env, parts, 1, event->message, strlen(event->message));
    return parts;
}

NATIVE(jbyteArray, clientOf)(JNIEnv *env, jclass class, jlong work) {
    const char *client = ((const raft_work *)(intptr_t)work)->client;
    return copy(env, client, client == NULL ? 0 : strlen(client));
}

/* `results` holds `count` results followed by `key_count` keys. */
NATIVE(void, done)
(JNIEnv *env, jclass class, jlong work, jbyteArray results, jint count, jint key_count, jbyteArray data, jint length,
 jbyteArray failure, jlongArray deadline) {
    raft_time next;
    bytes parts[] = {borrow(env, results), borrow(env, data), borrow(env, failure)};
    raft_work_answer answer = {
        .size = sizeof answer,
        .results = (const raft_work_result *)parts[0].data,
        .result_stride = sizeof(raft_work_result),
        .result_count = (size_t)count,
        .data = (const uint8_t *)parts[1].data,
        .length = (size_t)length,
        .failure = text(parts[2]),
        .key_count = (size_t)key_count,
        .deadline = deadline_of(env, deadline, &next),
    };
    if (key_count > 0) answer.keys = answer.results + count;

    TRY(raft_work_done((const raft_work *)(intptr_t)work, &answer, &error));
    for (int i = 0; i < 3; i++) release_bytes(env, parts[i]);
}

NATIVE(jint, readSnapshot)(JNIEnv *env, jclass class, jlong work, jbyteArray into, jint offset, jint length) {
    uint8_t *buffer = malloc((size_t)length + 1);
    size_t read = 0;
    TRY(raft_work_read((const raft_work *)(intptr_t)work, buffer, (size_t)length, &read, &error));
    if (!(*env)->ExceptionCheck(env)) (*env)->SetByteArrayRegion(env, into, offset, (jsize)read, (jbyte *)buffer);
    free(buffer);
    return (jint)read;
}

NATIVE(void, writeSnapshot)(JNIEnv *env, jclass class, jlong writer, jbyteArray data, jint offset, jint length) {
    bytes input = borrow(env, data);
    TRY(raft_snapshot_writer_write((raft_snapshot_writer *)(intptr_t)writer, (const uint8_t *)input.data + offset,
                                   (size_t)length, &error));
    release_bytes(env, input);
}

NATIVE(void, endSnapshot)(JNIEnv *env, jclass class, jlong writer, jbyteArray failure) {
    bytes message = borrow(env, failure);
    TRY(raft_snapshot_writer_end((raft_snapshot_writer *)(intptr_t)writer, text(message), &error));
    release_bytes(env, message);
}

/* ---- Requests ---- */

NATIVE(jlong, newSession)(JNIEnv *env, jclass class, jlong group) {
    raft_session *session = NULL;
    TRY(raft_session_new((raft_group *)(intptr_t)group, &session, &error));
    return (jlong)(intptr_t)session;
}

NATIVE(void, freeSession)(JNIEnv *env, jclass class, jlong session) {
    raft_session_free((raft_session *)(intptr_t)session);
}

NATIVE(void, propose)
(JNIEnv *env, jclass class, jlong handle, jboolean is_client, jlong session, jlong tag, jbyteArray data,
 jlongArray ends, jint min_version, jlong timeout_ms) {
    bytes commands = borrow(env, data);
    jsize count = (*env)->GetArrayLength(env, ends);
    jlong *offsets = (*env)->GetLongArrayElements(env, ends, NULL);
    const uint8_t *packed = (const uint8_t *)commands.data;

    TRY(is_client ? raft_client_propose_packed((raft_client *)(intptr_t)handle, (uint64_t)tag, packed,
                                               (const uint64_t *)offsets, (size_t)count, (uint32_t)min_version,
                                               timeout_ms, &error)
                  : raft_group_propose_packed((raft_group *)(intptr_t)handle, (raft_session *)(intptr_t)session,
                                              (uint64_t)tag, packed, (const uint64_t *)offsets, (size_t)count,
                                              (uint32_t)min_version, timeout_ms, &error));

    (*env)->ReleaseLongArrayElements(env, ends, offsets, JNI_ABORT);
    release_bytes(env, commands);
}

NATIVE(void, read)
(JNIEnv *env, jclass class, jlong handle, jboolean is_client, jlong tag, jint consistency, jlong revision,
 jbyteArray request, jlong timeout_ms) {
    bytes query = borrow(env, request);
    raft_read read = {.tag = (uint64_t)tag, .consistency = (uint32_t)consistency, .revision = (uint64_t)revision};
    if (query.length > 0) read.data = (const uint8_t *)query.data, read.length = (size_t)query.length;

    if (is_client) {
        TRY(raft_client_query_submit((raft_client *)(intptr_t)handle, &read, 1, sizeof(raft_read), timeout_ms, &error));
    } else if (request == NULL) {
        TRY(raft_group_read_barrier_submit((raft_group *)(intptr_t)handle, &read, 1, sizeof(raft_read), timeout_ms,
                                           &error));
    } else {
        TRY(raft_group_query_submit((raft_group *)(intptr_t)handle, &read, 1, sizeof(raft_read), timeout_ms, &error));
    }
    release_bytes(env, query);
}

NATIVE(void, backup)(JNIEnv *env, jclass class, jlong group, jbyteArray path, jlong timeout_ms) {
    bytes input = borrow(env, path);
    TRY(raft_group_backup((raft_group *)(intptr_t)group, text(input), timeout_ms, &error));
    release_bytes(env, input);
}

NATIVE(void, operate)(JNIEnv *env, jclass class, jlong handle, jlong tag, jint what, jlong to, jlong timeout_ms) {
    raft_group *group = (raft_group *)(intptr_t)handle;
    switch (what) {
    case 0: TRY(raft_group_snapshot_submit(group, (uint64_t)tag, -1, &error)); break;
    case 1: TRY(raft_group_cancel_change_submit(group, (uint64_t)tag, -1, &error)); break;
    case 2: TRY(raft_group_transfer_leadership_submit(group, (uint64_t)tag, (uint64_t)to, timeout_ms, &error)); break;
    case 3: TRY(raft_group_cancel_transfer_submit(group, (uint64_t)tag, -1, &error)); break;
    case 4: TRY(raft_group_check_consistency_submit(group, (uint64_t)tag, timeout_ms, &error)); break;
    case 5: TRY(raft_group_delete_submit(group, (uint64_t)tag, timeout_ms, &error)); break;
    }
}

NATIVE(void, change)
(JNIEnv *env, jclass class, jlong group, jlong tag, jlongArray numbers, jobjectArray addresses, jobjectArray metadata,
 jlong timeout_ms) {
    /* Four numbers for each change: kind, id, role, priority. */
    list texts = borrow_all(env, addresses), data = borrow_all(env, metadata);
    size_t count = texts.count;
    jlong *input = (*env)->GetLongArrayElements(env, numbers, NULL);
    raft_member_change *changes = calloc(count + 1, sizeof *changes);
    for (size_t i = 0; i < count; i++) {
        changes[i] = (raft_member_change){
            .kind = (uint32_t)input[4 * i],
            .id = (uint64_t)input[4 * i + 1],
            .role = (uint32_t)input[4 * i + 2],
            .priority = (int32_t)input[4 * i + 3],
            .address = texts.texts[i],
            .metadata = (const uint8_t *)data.arrays[i].data,
            .metadata_length = (size_t)data.arrays[i].length,
        };
    }

    TRY(raft_group_change_members_submit((raft_group *)(intptr_t)group, (uint64_t)tag, changes, count,
                                         sizeof(raft_member_change), timeout_ms, &error));

    release_list(env, texts);
    release_list(env, data);
    (*env)->ReleaseLongArrayElements(env, numbers, input, JNI_ABORT);
    free(changes);
}

/* ---- Status ---- */

NATIVE(jbyteArray, status)(JNIEnv *env, jclass class, jlong group) {
    raft_group_info info = {.size = sizeof info};
    TRY(raft_group_status((raft_group *)(intptr_t)group, &info, &error));
    return (*env)->ExceptionCheck(env) ? NULL : copy(env, &info, sizeof info);
}

NATIVE(jlongArray, time)(JNIEnv *env, jclass class, jlong group) {
    raft_time now = {0, 0};
    TRY(raft_group_time((raft_group *)(intptr_t)group, &now, &error));
    jlong times[] = {(jlong)now.log_time, (jlong)now.wall_time};
    jlongArray array = (*env)->ExceptionCheck(env) ? NULL : (*env)->NewLongArray(env, 2);
    if (array != NULL) (*env)->SetLongArrayRegion(env, array, 0, 2, times);
    return array;
}

/* Returns each member's struct, address and metadata, and frees `members`. */
static jobjectArray take_members(JNIEnv *env, raft_members *members) {
    if (members == NULL) return NULL;
    size_t count = raft_members_count(members);
    jobjectArray parts = (*env)->NewObjectArray(env, (jsize)(3 * count), (*env)->FindClass(env, "[B"), NULL);
    for (size_t i = 0; i < count; i++) {
        const raft_member *member = raft_members_at(members, i);
        store(env, parts, 3 * i, member, sizeof *member);
        store(env, parts, 3 * i + 1, member->address, strlen(member->address));
        store(env, parts, 3 * i + 2, member->metadata, member->metadata_length);
    }
    raft_members_free(members);
    return parts;
}

NATIVE(jobjectArray, members)(JNIEnv *env, jclass class, jlong group) {
    raft_members *members = NULL;
    TRY(raft_group_members((raft_group *)(intptr_t)group, &members, &error));
    return take_members(env, members);
}

/* ---- Clients ---- */

NATIVE(jlong, connect)
(JNIEnv *env, jclass class, jbyteArray cluster, jbyteArray addresses, jobjectArray settings, jboolean is_kv) {
    bytes input[] = {borrow(env, cluster), borrow(env, addresses)};
    list pairs = borrow_all(env, settings);
    raft_kv *kv = NULL;
    raft_client *client = NULL;
    TRY(is_kv ? raft_kv_connect(text(input[0]), text(input[1]), SETTINGS(pairs), pairs.count / 2, &kv, &error)
              : raft_client_connect(text(input[0]), text(input[1]), SETTINGS(pairs), pairs.count / 2, &client, &error));
    release_list(env, pairs);
    for (int i = 0; i < 2; i++) release_bytes(env, input[i]);
    return is_kv ? (jlong)(intptr_t)kv : (jlong)(intptr_t)client;
}

NATIVE(void, cancel)(JNIEnv *env, jclass class, jlong client, jlong tag) {
    raft_client_cancel((raft_client *)(intptr_t)client, (uint64_t)tag);
}

NATIVE(jlong, lineage)(JNIEnv *env, jclass class, jlong client) {
    return (jlong)raft_client_lineage((raft_client *)(intptr_t)client);
}

NATIVE(jlong, credentialsExpiry)(JNIEnv *env, jclass class, jlong client) {
    return (jlong)raft_client_credentials_expiry((raft_client *)(intptr_t)client);
}

NATIVE(void, closeClient)(JNIEnv *env, jclass class, jlong client) {
    raft_client_close((raft_client *)(intptr_t)client);
}

NATIVE(void, freeClient)(JNIEnv *env, jclass class, jlong client) {
    raft_client_free((raft_client *)(intptr_t)client);
}

/* ---- Coordination ---- */

#define CLIENT ((raft_kv *)(intptr_t)client)

NATIVE(void, freeKv)(JNIEnv *env, jclass class, jlong client) {
    raft_kv_free(CLIENT);
}

/* Returns the revision followed by each item's struct, key and value, and frees `response`. */
static jobjectArray take_items(JNIEnv *env, raft_kv_response *response) {
    if (response == NULL) return NULL;
    size_t count = raft_kv_response_count(response);
    uint64_t revision = raft_kv_response_revision(response);
    jobjectArray parts = (*env)->NewObjectArray(env, (jsize)(1 + 3 * count), (*env)->FindClass(env, "[B"), NULL);
    store(env, parts, 0, &revision, sizeof revision);
    for (size_t i = 0; i < count; i++) {
        const raft_item *item = raft_kv_response_at(response, i);
        store(env, parts, 1 + 3 * i, item, sizeof *item);
        store(env, parts, 2 + 3 * i, item->key, strlen(item->key));
        store(env, parts, 3 + 3 * i, item->value, item->value_length);
    }
    raft_kv_response_free(response);
    return parts;
}

/* Each op has four numbers (kind, revision, lease, limit), and three arrays (key, value, start_after). */
NATIVE(jobjectArray, txn)(JNIEnv *env, jclass class, jlong client, jlongArray numbers, jobjectArray arrays,
                          jlong timeout_ms) {
    list parts = borrow_all(env, arrays);
    size_t count = parts.count / 3;
    jlong *input = (*env)->GetLongArrayElements(env, numbers, NULL);
    raft_op *ops = calloc(count + 1, sizeof *ops);
    for (size_t i = 0; i < count; i++) {
        ops[i] = (raft_op){
            .kind = (uint32_t)input[4 * i],
            .key = parts.texts[3 * i],
            .value = (const uint8_t *)parts.arrays[3 * i + 1].data,
            .value_length = (size_t)parts.arrays[3 * i + 1].length,
            .revision = (uint64_t)input[4 * i + 1],
            .lease = (uint64_t)input[4 * i + 2],
            .start_after = parts.texts[3 * i + 2],
            .limit = (uint64_t)input[4 * i + 3],
        };
    }

    raft_kv_response *response = NULL;
    TRY(raft_kv_txn(CLIENT, ops, count, sizeof(raft_op), timeout_ms, &response, &error));

    free(ops);
    (*env)->ReleaseLongArrayElements(env, numbers, input, JNI_ABORT);
    release_list(env, parts);
    return take_items(env, response);
}

NATIVE(jobjectArray, watch)(JNIEnv *env, jclass class, jlong client, jbyteArray prefix, jlong after, jint flags,
                            jlong timeout_ms) {
    bytes input = borrow(env, prefix);
    raft_kv_response *response = NULL;
    TRY(raft_kv_watch(CLIENT, text(input), (uint64_t)after, (uint32_t)flags, timeout_ms, &response, &error));
    release_bytes(env, input);
    return take_items(env, response);
}

NATIVE(jobjectArray, kvMetrics)(JNIEnv *env, jclass class, jlong client, jlong timeout_ms) {
    raft_kv_response *response = NULL;
    TRY(raft_kv_metrics(CLIENT, timeout_ms, &response, &error));
    return take_items(env, response);
}

NATIVE(jobjectArray, kvMembers)(JNIEnv *env, jclass class, jlong client, jlong timeout_ms) {
    raft_members *members = NULL;
    TRY(raft_kv_members(CLIENT, timeout_ms, &members, &error));
    return take_members(env, members);
}

/* Acquires the named lock, or grants a plain lease if `name` is NULL. */
NATIVE(jlong, acquire)
(JNIEnv *env, jclass class, jlong client, jbyteArray name, jbyteArray value, jlong ttl_ms, jint flags, jlong timeout_ms,
 jlongArray waiter) {
    bytes key = borrow(env, name), data = borrow(env, value);
    uint64_t lease = 0;
    jlong *waiter_id = (*env)->GetLongArrayElements(env, waiter, NULL);
    TRY(name == NULL ? raft_lease_grant(CLIENT, ttl_ms, (uint32_t)flags, timeout_ms, &lease, &error)
                     : raft_lock_wait(CLIENT, text(key), (const uint8_t *)data.data, (size_t)data.length, ttl_ms,
                                      (uint32_t)flags, timeout_ms, (uint64_t *)waiter_id, &lease, &error));
    (*env)->ReleaseLongArrayElements(env, waiter, waiter_id, 0);
    release_bytes(env, key);
    release_bytes(env, data);
    return (jlong)lease;
}

NATIVE(void, withdraw)(JNIEnv *env, jclass class, jlong client, jlong waiter) {
    raft_lock_withdraw(CLIENT, (uint64_t)waiter);
}

NATIVE(void, renew)(JNIEnv *env, jclass class, jlong client, jlong lease, jlong timeout_ms) {
    TRY(raft_lease_renew(CLIENT, (uint64_t)lease, timeout_ms, &error));
}

NATIVE(void, release)(JNIEnv *env, jclass class, jlong client, jlong lease, jlong timeout_ms) {
    TRY(raft_lease_release(CLIENT, (uint64_t)lease, timeout_ms, &error));
}

NATIVE(jlong, remainingMs)(JNIEnv *env, jclass class, jlong client, jlong lease) {
    return raft_lease_remaining_ms(CLIENT, (uint64_t)lease);
}

NATIVE(void, waitLost)(JNIEnv *env, jclass class, jlong client, jlong lease) {
    raft_lease_wait_lost(CLIENT, (uint64_t)lease, -1);
}
