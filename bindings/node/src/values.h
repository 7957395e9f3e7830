/* Conversions between JavaScript and C values. Handles are passed as numbers, because a double holds them exactly. */
#pragma once

#define NAPI_VERSION 8
#include <node_api.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <raft/unstable/bindings.h>

enum { MAX_ARGUMENTS = 13 };

typedef struct arguments {
    napi_env env;
    napi_value value[MAX_ARGUMENTS];
} arguments;

static inline arguments get_arguments(napi_env env, napi_callback_info info) {
    arguments args = {.env = env};
    size_t count = MAX_ARGUMENTS;
    napi_get_cb_info(env, info, &count, args.value, NULL, NULL);
    return args;
}

static inline int64_t integer(napi_env env, napi_value value) {
    int64_t number = 0;
    napi_get_value_int64(env, value, &number);
    return number;
}

#define INTEGER(position) integer(args.env, args.value[position])
#define HANDLE(type, position) ((type *)(intptr_t)INTEGER(position))

/* Returns a copy of a string, which the caller must free, or NULL for undefined. */
static inline char *text(napi_env env, napi_value value) {
    size_t length = 0;
    if (napi_get_value_string_utf8(env, value, NULL, 0, &length) != napi_ok) return NULL;
    char *copied = malloc(length + 1);
    napi_get_value_string_utf8(env, value, copied, length + 1, &length);
    return copied;
}

typedef struct list {
    char **texts;
    uint32_t count;
} list;

/* Alternating key and value pointers have the same layout as an array of raft_setting. */
#define SETTINGS(pairs) ((const raft_setting *)(pairs).texts)

/* Copies an array of strings. Free the result with free_texts. */
static inline list texts(napi_env env, napi_value array) {
    list all = {NULL, 0};
    napi_get_array_length(env, array, &all.count);
    all.texts = calloc(all.count + 1, sizeof *all.texts);
    for (uint32_t i = 0; i < all.count; i++) {
        napi_value element = NULL;
        napi_get_element(env, array, i, &element);
        all.texts[i] = text(env, element);
    }
    return all;
}

static inline void free_texts(list all) {
    for (uint32_t i = 0; i < all.count; i++) free(all.texts[i]);
    free(all.texts);
}

typedef struct bytes {
    const uint8_t *data;
    size_t length;
} bytes;

/* Borrows a Buffer's memory. The result is empty for undefined. */
static inline bytes buffer(napi_env env, napi_value value) {
    bytes borrowed = {NULL, 0};
    bool is_buffer = false;
    napi_is_buffer(env, value, &is_buffer);
    if (is_buffer) napi_get_buffer_info(env, value, (void **)&borrowed.data, &borrowed.length);
    return borrowed;
}

static inline napi_value number(napi_env env, double value) {
    napi_value result = NULL;
    napi_create_double(env, value, &result);
    return result;
}

static inline napi_value boolean(napi_env env, bool value) {
    napi_value result = NULL;
    napi_get_boolean(env, value, &result);
    return result;
}

static inline napi_value string(napi_env env, const char *value) {
    napi_value result = NULL;
    napi_create_string_utf8(env, value, NAPI_AUTO_LENGTH, &result);
    return result;
}

static inline napi_value copy(napi_env env, const void *data, size_t length) {
    napi_value result = NULL;
    napi_create_buffer_copy(env, length, length > 0 ? data : "", NULL, &result);
    return result;
}

static inline void set(napi_env env, napi_value object, const char *name, napi_value value) {
    napi_set_named_property(env, object, name, value);
}

/* Converts `error` to a JavaScript Error and frees it. */
static inline napi_value failure(napi_env env, raft_error *error) {
    napi_value result = NULL;
    napi_create_error(env, NULL, string(env, raft_error_message(error)), &result);
    set(env, result, "status", number(env, raft_error_code(error)));
    set(env, result, "outcome", number(env, raft_error_outcome(error)));
    set(env, result, "leader", number(env, (double)raft_error_leader(error)));
    set(env, result, "rejection", number(env, raft_error_rejection_code(error)));
    raft_error_free(error);
    return result;
}

#define TRY(call)                                                                                                      \
    do {                                                                                                               \
        raft_error *error = NULL;                                                                                      \
        if ((call) != RAFT_OK) napi_throw(args.env, failure(args.env, error));                                         \
    } while (0)

/* Defined in kv.c. */
#pragma GCC visibility push(hidden)
void free_kv(void *client);
napi_value ask_kv(napi_env env, napi_callback_info info);
napi_value connect_kv(napi_env env, napi_callback_info info);
napi_value withdraw(napi_env env, napi_callback_info info);
napi_value remaining_ms(napi_env env, napi_callback_info info);
#pragma GCC visibility pop

/* Returns an array with each member's struct, address and metadata. */
static inline napi_value members_of(napi_env env, const raft_members *members) {
    napi_value all = NULL;
    napi_create_array(env, &all);
    for (size_t i = 0; i < raft_members_count(members); i++) {
        const raft_member *member = raft_members_at(members, i);
        napi_value parts = NULL;
        napi_create_array_with_length(env, 3, &parts);
        napi_set_element(env, parts, 0, copy(env, member, sizeof *member));
        napi_set_element(env, parts, 1, string(env, member->address));
        napi_set_element(env, parts, 2, copy(env, member->metadata, member->metadata_length));
        napi_set_element(env, all, (uint32_t)i, parts);
    }
    return all;
}
