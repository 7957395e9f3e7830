/*
 * Node-API glue between the JavaScript classes and the C API. It only converts arguments and results.
 *
 * A dedicated thread polls the library and passes each work item to the event loop, which wakes once per item. Slow
 * calls run on the libuv thread pool so that they do not block the loop.
 */
#include <pthread.h>

#include "values.h"

/* A thread that polls for work and passes it to the event loop. Exactly one of `server` and `client` is set. */
typedef struct poller {
    raft_server *server;
    raft_client *client;
    napi_threadsafe_function loop;
    pthread_t thread;
} poller;

/* ---- Blocking calls ---- */

/* A call that runs on the libuv thread pool and settles a promise when it completes. */
typedef struct task {
    napi_async_work work;
    napi_deferred deferred;
    void (*run)(struct task *task);
    raft_config *config;
    raft_server *server;
    raft_client *client;
    raft_group *group;
    int64_t timeout_ms;
    raft_snapshot_writer *writer;
    uint8_t *data;
    size_t length;
    raft_error *error;
} task;

static void run_open(task *task) {
    raft_server_open(task->config, &task->server, &task->error);
}

static void run_task(napi_env env, void *data) {
    (void)env;
    task *task = data;
    task->run(task);
}

/* Cleanup hook for a worker thread that exits after opening a server but before calling begin_poll. */
static void free_opened(void *server) {
    raft_server_free(server, NULL);
}

/* Settles a task's promise. This runs even if the worker thread is exiting and can no longer execute JavaScript. */
static void end_task(napi_env env, napi_status status, void *data) {
    (void)status;
    task *task = data;
    if (task->error != NULL) {
        napi_reject_deferred(env, task->deferred, failure(env, task->error));
    } else {
        if (task->run == run_open) napi_add_env_cleanup_hook(env, free_opened, task->server);
        napi_resolve_deferred(env, task->deferred, number(env, (double)(intptr_t)task->server));
    }
    napi_delete_async_work(env, task->work);
    raft_config_free(task->config);
    free(task->data);
    free(task);
}

static napi_value begin_task(napi_env env, task params) {
    task *queued = malloc(sizeof *queued);
    *queued = params;
    napi_value promise = NULL;
    napi_create_promise(env, &queued->deferred, &promise);
    napi_create_async_work(env, NULL, string(env, "libraft"), run_task, end_task, queued, &queued->work);
    napi_queue_async_work(env, queued->work);
    return promise;
}

/* open(cluster, id, directory, listen, settings) */
static napi_value open_server(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    char *cluster = text(env, args.value[0]), *directory = text(env, args.value[2]), *listen = text(env, args.value[3]);
    list pairs = texts(env, args.value[4]);

    task params = {.run = run_open};
    raft_error *error = NULL;
    int32_t status = raft_config_new(cluster, (uint64_t)INTEGER(1), directory, listen, &params.config, &error);
    for (uint32_t i = 0; i + 1 < pairs.count && status == RAFT_OK; i += 2) {
        status = raft_config_set(params.config, pairs.texts[i], pairs.texts[i + 1], &error);
    }

    free_texts(pairs);
    free(listen);
    free(directory);
    free(cluster);

    if (status == RAFT_OK) return begin_task(env, params);
    raft_config_free(params.config);
    napi_throw(env, failure(env, error));
    return NULL;
}

static void run_close(task *task) {
    if (task->server != NULL) raft_server_close(task->server, &task->error);
    raft_client_close(task->client);
}

/* close(server, client) */
static napi_value close_server(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    return begin_task(env,
                      (task){.run = run_close, .server = HANDLE(raft_server, 0), .client = HANDLE(raft_client, 1)});
}

static void free_poller(void *data);

/* free(server, poller). A coordination server does not have a poller. */
static napi_value free_server(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    poller *poller = HANDLE(struct poller, 1);
    void (*release)(void *) = poller != NULL ? free_poller : free_opened;
    void *owner = poller != NULL ? (void *)poller : HANDLE(raft_server, 0);
    napi_remove_env_cleanup_hook(env, release, owner);
    release(owner);
    return NULL;
}

static void run_backup(task *task) {
    raft_group_backup(task->group, (const char *)task->data, task->timeout_ms, &task->error);
}

/* backup(group, path, timeoutMs) */
static napi_value backup(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    uint8_t *path = (uint8_t *)text(env, args.value[1]);
    return begin_task(
        env, (task){.run = run_backup, .group = HANDLE(raft_group, 0), .data = path, .timeout_ms = INTEGER(2)});
}

static void run_write(task *task) {
    raft_snapshot_writer_write(task->writer, task->data, task->length, &task->error);
}

/* writeSnapshot(writer, data) */
static napi_value write_snapshot(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    bytes data = buffer(env, args.value[1]);
    uint8_t *copied = malloc(data.length + 1);
    if (data.length > 0) memcpy(copied, data.data, data.length);
    task params = {.run = run_write, .writer = HANDLE(raft_snapshot_writer, 0), .data = copied, .length = data.length};
    return begin_task(env, params);
}

/* endSnapshot(writer, failure) */
static napi_value end_snapshot(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    char *message = text(env, args.value[1]);
    TRY(raft_snapshot_writer_end(HANDLE(raft_snapshot_writer, 0), message, &error));
    free(message);
    return NULL;
}

/* ---- Work ---- */

static void *poll(void *data) {
    poller *poller = data;
    for (;;) {
        const raft_work *work = NULL;
        int32_t status = poller->server != NULL
                             ? raft_server_poll(poller->server, sizeof(raft_work_item), -1, &work, NULL)
                             : raft_client_poll(poller->client, sizeof(raft_work_item), -1, &work, NULL);
        if (status != RAFT_OK) break;
        if (work != NULL) napi_call_threadsafe_function(poller->loop, (void *)work, napi_tsfn_blocking);
    }
    napi_call_threadsafe_function(poller->loop, NULL, napi_tsfn_blocking);
    napi_release_threadsafe_function(poller->loop, napi_tsfn_release);
    return NULL;
}

/*
 * Closes a server or client and joins its polling thread. This is also the cleanup hook for a JavaScript thread that
 * exits while the handle is open, because the poller must not use the event loop after that.
 */
static void free_poller(void *data) {
    poller *poller = data;
    raft_server_close(poller->server, NULL);
    raft_client_close(poller->client);
    pthread_join(poller->thread, NULL);
    raft_server_free(poller->server, NULL);
    raft_client_free(poller->client);
    free(poller);
}

/* The work item that this thread's event loop is processing, until `done` completes it. */
static _Thread_local const raft_work *in_progress;

/* Fails a work item that JavaScript cannot process because its thread is exiting. */
static void fail_work(const raft_work *work) {
    raft_work_answer answer = {.size = sizeof answer, .failure = "the state machine did not return a result"};
    if (work->writer != NULL) raft_snapshot_writer_end(work->writer, answer.failure, NULL);
    raft_work_done(work, &answer, NULL);
}

/* Passes a work item to the JavaScript callback on the event loop. Passes undefined once polling has stopped. */
static void deliver(napi_env env, napi_value function, void *context, void *data) {
    (void)context;
    const raft_work *work = data;
    if (env == NULL) {
        if (work != NULL) fail_work(work);
        return;
    }

    napi_value object = NULL, global = NULL;
    napi_get_global(env, &global);
    if (work == NULL) {
        napi_get_undefined(env, &object);
    } else {
        napi_create_object(env, &object);
        set(env, object, "handle", number(env, (double)(intptr_t)work));
        set(env, object, "kind", number(env, work->kind));
        set(env, object, "count", number(env, (double)work->item_count));
        set(env, object, "items", copy(env, work->items, work->item_count * sizeof *work->items));
        set(env, object, "data", copy(env, work->data, work->length));
        set(env, object, "writer", number(env, (double)(intptr_t)work->writer));
        set(env, object, "mayWait", boolean(env, work->may_wait != 0));
        if (work->kind == RAFT_WORK_QUERY) {
            set(env, object, "client", string(env, work->client != NULL ? work->client : ""));
            set(env, object, "waitedThrough", number(env, (double)work->waited_through));
            set(env, object, "revision", number(env, (double)work->revision));
        }
        if (work->event != NULL) {
            set(env, object, "event", copy(env, work->event, sizeof *work->event));
            set(env, object, "message", string(env, work->event->message));
        }
    }

    in_progress = work;
    napi_call_function(env, global, function, 1, &object, NULL);
    if (in_progress != NULL) fail_work(in_progress);
}

/* poll(server, client, function), which returns the poller */
static napi_value begin_poll(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    poller *state = malloc(sizeof *state);
    state->server = HANDLE(raft_server, 0), state->client = HANDLE(raft_client, 1);
    napi_create_threadsafe_function(env, args.value[2], NULL, string(env, "libraft"), 0, 1, NULL, NULL, NULL, deliver,
                                    &state->loop);

    if (pthread_create(&state->thread, NULL, poll, state) != 0) {
        napi_release_threadsafe_function(state->loop, napi_tsfn_abort);
        free(state);
        napi_throw_error(env, NULL, "failed to create the polling thread");
        return NULL;
    }

    if (state->server != NULL) napi_remove_env_cleanup_hook(env, free_opened, state->server);
    napi_add_env_cleanup_hook(env, free_poller, state);
    return number(env, (double)(intptr_t)state);
}

/* keepAlive(poller, isNeeded) sets whether the poller keeps the process alive. */
static napi_value keep_alive(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    bool is_needed = false;
    napi_get_value_bool(env, args.value[1], &is_needed);
    (is_needed ? napi_ref_threadsafe_function : napi_unref_threadsafe_function)(env, HANDLE(poller, 0)->loop);
    return NULL;
}

/* Copies a deadline from a Buffer to `into` and returns `into`. Returns NULL for undefined. */
static const raft_time *deadline_of(napi_env env, napi_value value, raft_time *into) {
    bytes encoded = buffer(env, value);
    return encoded.length == sizeof *into ? memcpy(into, encoded.data, sizeof *into) : NULL;
}

/* done(work, results, count, data, failure, keyCount, deadline); the keys follow the results */
static napi_value done(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    bytes results = buffer(env, args.value[1]), data = buffer(env, args.value[3]);
    char *message = text(env, args.value[4]);
    raft_time next;
    raft_work_answer answer = {
        .size = sizeof answer,
        .results = (const raft_work_result *)results.data,
        .result_stride = sizeof(raft_work_result),
        .result_count = (size_t)INTEGER(2),
        .data = data.data,
        .length = data.length,
        .failure = message,
        .key_count = (size_t)INTEGER(5),
        .deadline = deadline_of(env, args.value[6], &next),
    };
    if (answer.key_count > 0) answer.keys = answer.results + answer.result_count;

    raft_error *error = NULL;
    if (raft_work_done(HANDLE(const raft_work, 0), &answer, &error) == RAFT_OK) {
        in_progress = NULL;
    } else {
        napi_throw(env, failure(env, error));
    }
    free(message);
    return NULL;
}

/* readSnapshot(work, length) */
static napi_value read_snapshot(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    size_t length = (size_t)INTEGER(1), count = 0;
    uint8_t *data = malloc(length + 1);
    TRY(raft_work_read(HANDLE(const raft_work, 0), data, length, &count, &error));
    napi_value read = copy(env, data, count);
    free(data);
    return read;
}

/* ---- Requests ---- */

/*
 * start(server, group, mode, ids, addresses, settings, coordination, deadline, oldest, version, applied, backupPath,
 *       backupGroup)
 *
 * Returns the group handle, or a raft_kv handle if `coordination` is an array of settings.
 */
static napi_value start(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    list addresses = texts(env, args.value[4]);
    uint32_t count = addresses.count, mode = (uint32_t)INTEGER(2);
    bool is_new = mode != RAFT_START_RESTART && mode != RAFT_START_JOIN;
    char *backup_path = text(env, args.value[11]);
    raft_member *members = calloc(count + 1, sizeof *members);
    for (uint32_t i = 0; i < count && is_new; i++) {
        napi_value id = NULL;
        napi_get_element(env, args.value[3], i, &id);
        members[i] = (raft_member){
            .id = (uint64_t)integer(env, id), .address = addresses.texts[i], .priority = RAFT_PRIORITY_DEFAULT};
    }

    raft_group_options start = {RAFT_GROUP_OPTIONS_INIT,
                                .group = (uint64_t)INTEGER(1),
                                .mode = mode,
                                .applied_revision = (uint64_t)INTEGER(10),
                                .backup_path = backup_path,
                                .backup_group = (uint64_t)INTEGER(12)};
    raft_time next;
    const raft_time *first = deadline_of(env, args.value[7], &next);
    uint32_t oldest_version = (uint32_t)INTEGER(8), version = (uint32_t)INTEGER(9);
    list settings = texts(env, args.value[5]);
    if (is_new) {
        start.members = members, start.member_count = count;
        start.settings = SETTINGS(settings), start.setting_count = settings.count / 2;
    }
    if (mode == RAFT_START_JOIN) start.contacts = (const char *const *)addresses.texts, start.contact_count = count;

    raft_group *group = NULL;
    raft_kv *client = NULL;
    bool is_coordination = false;
    napi_is_array(env, args.value[6], &is_coordination);
    if (is_coordination) {
        list kv_settings = texts(env, args.value[6]);
        TRY(raft_server_start_coordination(HANDLE(raft_server, 0), &start, SETTINGS(kv_settings), kv_settings.count / 2,
                                           &client, &error));
        if (client != NULL) napi_add_env_cleanup_hook(env, free_kv, client);
        free_texts(kv_settings);
    } else {
        TRY(raft_server_start_polled_group(HANDLE(raft_server, 0), &start, first, oldest_version, version, &group,
                                           &error));
    }

    free_texts(settings);
    free_texts(addresses);
    free(members);
    free(backup_path);
    return number(env, (double)(is_coordination ? (intptr_t)client : (intptr_t)group));
}

static void free_session(napi_env env, void *session, void *hint) {
    (void)env, (void)hint;
    raft_session_free(session);
}

static napi_value new_session(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    raft_session *session = NULL;
    TRY(raft_session_new(HANDLE(raft_group, 0), &session, &error));
    napi_value result = NULL;
    if (session != NULL) napi_create_external(env, session, free_session, NULL, &result);
    return result;
}

/* propose(group, session, tag, data, ends, timeoutMs, minVersion) */
static napi_value propose(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    void *session = NULL;
    napi_valuetype type = napi_undefined;
    napi_typeof(env, args.value[1], &type);
    if (type == napi_external) napi_get_value_external(env, args.value[1], &session);
    bytes data = buffer(env, args.value[3]), ends = buffer(env, args.value[4]);
    TRY(raft_group_propose_packed(HANDLE(raft_group, 0), session, (uint64_t)INTEGER(2), data.data,
                                  (const uint64_t *)ends.data, ends.length / sizeof(uint64_t), (uint32_t)INTEGER(6),
                                  INTEGER(5), &error));
    return NULL;
}

static raft_read read_of(arguments args) {
    raft_read read = {
        .tag = (uint64_t)INTEGER(1), .consistency = (uint32_t)INTEGER(2), .revision = (uint64_t)INTEGER(3)};
    bytes request = buffer(args.env, args.value[4]);
    if (request.length > 0) read.data = request.data, read.length = request.length;
    return read;
}

/* read(group, tag, consistency, revision, request, timeoutMs) */
static napi_value read_state(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    raft_read read = read_of(args);
    bool is_query = false;
    napi_is_buffer(env, args.value[4], &is_query);
    if (is_query) {
        TRY(raft_group_query_submit(HANDLE(raft_group, 0), &read, 1, sizeof(raft_read), INTEGER(5), &error));
    } else {
        TRY(raft_group_read_barrier_submit(HANDLE(raft_group, 0), &read, 1, sizeof(raft_read), INTEGER(5), &error));
    }
    return NULL;
}

/* operate(group, tag, what, to, timeoutMs) */
static napi_value operate(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    raft_group *group = HANDLE(raft_group, 0);
    uint64_t tag = (uint64_t)INTEGER(1);
    int64_t timeout_ms = INTEGER(4);
    switch (INTEGER(2)) {
    case 0: TRY(raft_group_snapshot_submit(group, tag, -1, &error)); break;
    case 1: TRY(raft_group_cancel_change_submit(group, tag, -1, &error)); break;
    case 2: TRY(raft_group_transfer_leadership_submit(group, tag, (uint64_t)INTEGER(3), timeout_ms, &error)); break;
    case 3: TRY(raft_group_cancel_transfer_submit(group, tag, -1, &error)); break;
    case 4: TRY(raft_group_check_consistency_submit(group, tag, timeout_ms, &error)); break;
    case 5: TRY(raft_group_delete_submit(group, tag, timeout_ms, &error)); break;
    }
    return NULL;
}

/* change(group, tag, changes, timeoutMs); a change is [kind, id, role, priority, address, metadata] */
static napi_value change(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    uint32_t count = 0;
    napi_get_array_length(env, args.value[2], &count);
    raft_member_change *changes = calloc(count + 1, sizeof *changes);
    char **addresses = calloc(count + 1, sizeof *addresses);
    for (uint32_t i = 0; i < count; i++) {
        napi_value element = NULL, field[6];
        napi_get_element(env, args.value[2], i, &element);
        for (uint32_t j = 0; j < 6; j++) napi_get_element(env, element, j, &field[j]);
        bytes metadata = buffer(env, field[5]);
        addresses[i] = text(env, field[4]);
        changes[i] = (raft_member_change){
            .kind = (uint32_t)integer(env, field[0]),
            .id = (uint64_t)integer(env, field[1]),
            .role = (uint32_t)integer(env, field[2]),
            .priority = (int32_t)integer(env, field[3]),
            .address = addresses[i],
            .metadata = metadata.data,
            .metadata_length = metadata.length,
        };
    }

    TRY(raft_group_change_members_submit(HANDLE(raft_group, 0), (uint64_t)INTEGER(1), changes, count,
                                         sizeof(raft_member_change), INTEGER(3), &error));

    for (uint32_t i = 0; i < count; i++) free(addresses[i]);
    free(addresses);
    free(changes);
    return NULL;
}

/* ---- Clients ---- */

/* connect(cluster, addresses, settings) */
static napi_value connect_client(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    char *cluster = text(env, args.value[0]), *addresses = text(env, args.value[1]);
    list pairs = texts(env, args.value[2]);
    raft_client *client = NULL;
    TRY(raft_client_connect(cluster, addresses, SETTINGS(pairs), pairs.count / 2, &client, &error));
    free_texts(pairs);
    free(addresses);
    free(cluster);
    return number(env, (double)(intptr_t)client);
}

/* Like `propose`, for a client. The session argument is ignored. */
static napi_value client_propose(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    bytes data = buffer(env, args.value[3]), ends = buffer(env, args.value[4]);
    TRY(raft_client_propose_packed(HANDLE(raft_client, 0), (uint64_t)INTEGER(2), data.data, (const uint64_t *)ends.data,
                                   ends.length / sizeof(uint64_t), (uint32_t)INTEGER(6), INTEGER(5), &error));
    return NULL;
}

/* Like `read`, for a client. It always submits a query. */
static napi_value client_query(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    raft_read read = read_of(args);
    TRY(raft_client_query_submit(HANDLE(raft_client, 0), &read, 1, sizeof read, INTEGER(5), &error));
    return NULL;
}

/* cancel(client, tag) */
static napi_value cancel(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    raft_client_cancel(HANDLE(raft_client, 0), (uint64_t)INTEGER(1));
    return NULL;
}

static napi_value lineage(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    napi_value result = NULL;
    napi_create_bigint_uint64(env, raft_client_lineage(HANDLE(raft_client, 0)), &result);
    return result;
}

static napi_value credentials_expiry(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    napi_value result = NULL;
    napi_create_double(env, (double)raft_client_credentials_expiry(HANDLE(raft_client, 0)), &result);
    return result;
}

/* ---- Status ---- */

static napi_value status(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    raft_group_info group = {.size = sizeof group};
    TRY(raft_group_status(HANDLE(raft_group, 0), &group, &error));
    return copy(env, &group, sizeof group);
}

static napi_value group_time(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    raft_time now = {0, 0};
    TRY(raft_group_time(HANDLE(raft_group, 0), &now, &error));
    return copy(env, &now, sizeof now);
}

/* set(server, settings) */
static napi_value set_settings(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    list pairs = texts(env, args.value[1]);
    TRY(raft_server_set(HANDLE(raft_server, 0), SETTINGS(pairs), pairs.count / 2, &error));
    free_texts(pairs);
    return NULL;
}

static napi_value members(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    raft_members *members = NULL;
    TRY(raft_group_members(HANDLE(raft_group, 0), &members, &error));
    napi_value all = members_of(env, members);
    raft_members_free(members);
    return all;
}

static napi_value reload_credentials(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    TRY(raft_server_reload_credentials(HANDLE(raft_server, 0), &error));
    return NULL;
}

static napi_value metrics(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    raft_result *result = NULL;
    TRY(raft_server_metrics(HANDLE(raft_server, 0), &result, &error));
    napi_value page = NULL;
    if (result != NULL)
        napi_create_string_utf8(env, (const char *)raft_result_data(result), raft_result_length(result), &page);
    raft_result_free(result);
    return page;
}

static napi_value secret(napi_env env, napi_callback_info info) {
    arguments args = get_arguments(env, info);
    char secret[RAFT_SECRET_SIZE] = "";
    TRY(raft_secret_generate(secret, sizeof secret, &error));
    return string(env, secret);
}

static napi_value version(napi_env env, napi_callback_info info) {
    (void)info;
    return string(env, raft_library_version_text());
}

/* Node.js initializes the addon separately for each worker thread. */
NAPI_MODULE_INIT() {
    const struct {
        const char *name;
        napi_callback function;
    } functions[] = {
        {"open", open_server},
        {"close", close_server},
        {"free", free_server},
        {"start", start},
        {"poll", begin_poll},
        {"done", done},
        {"readSnapshot", read_snapshot},
        {"writeSnapshot", write_snapshot},
        {"endSnapshot", end_snapshot},
        {"newSession", new_session},
        {"propose", propose},
        {"read", read_state},
        {"operate", operate},
        {"change", change},
        {"status", status},
        {"members", members},
        {"metrics", metrics},
        {"secret", secret},
        {"version", version},
        {"reloadCredentials", reload_credentials},
        {"time", group_time},
        {"set", set_settings},
        {"connect", connect_client},
        {"clientPropose", client_propose},
        {"clientQuery", client_query},
        {"cancel", cancel},
        {"lineage", lineage},
        {"credentialsExpiry", credentials_expiry},
        {"keepAlive", keep_alive},
        {"backup", backup},
        {"connectKv", connect_kv},
        {"ask", ask_kv},
        {"remaining", remaining_ms},
        {"withdraw", withdraw},
    };

    for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
        napi_value function = NULL;
        napi_create_function(env, functions[i].name, NAPI_AUTO_LENGTH, functions[i].function, NULL, &function);
        set(env, exports, functions[i].name, function);
    }
    return exports;
}
