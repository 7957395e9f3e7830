package io.libraft;

/**
 * A condition, a read or a write of {@link Client#txn}. Conditions and reads see the state before the writes of the same
 * transaction. A key is a text of 1 to 1,024 bytes in UTF-8, without a zero. Values are copied.
 */
public final class Op {
    private static final byte[] NOTHING = {};

    private final int kind;
    private final byte[] key;
    private final byte[] value;
    private final long revision;
    private final long lease;

    private Op(int kind, String key, byte[] value, long revision, long lease) {
        this.kind = kind;
        this.key = key(key);
        this.value = value.clone();
        this.revision = revision;
        this.lease = lease;
    }

    /** Reads a key. */
    public static Op get(String key) {
        return new Op(Constants.OP_GET, key, NOTHING, 0, 0);
    }

    /** Reads all keys that begin with a prefix, in ascending order. */
    public static Op list(String prefix) {
        return new Op(Constants.OP_LIST, prefix, NOTHING, 0, 0);
    }

    /** Sets a key, which stays until it is deleted. */
    public static Op put(String key, byte[] value) {
        return put(key, value, 0);
    }

    /** Sets a key that ends when the lease with this {@link Lease#token} ends. */
    public static Op put(String key, byte[] value, long lease) {
        return new Op(Constants.OP_PUT, key, value, 0, lease);
    }

    /** Deletes a key, if it exists. */
    public static Op delete(String key) {
        return new Op(Constants.OP_DELETE, key, NOTHING, 0, 0);
    }

    /** Deletes all keys that begin with a prefix. */
    public static Op deletePrefix(String prefix) {
        return new Op(Constants.OP_DELETE_PREFIX, prefix, NOTHING, 0, 0);
    }

    /** A condition: the key was last changed at this revision. With 0: the key does not exist. */
    public static Op ifRevision(String key, long revision) {
        return new Op(Constants.OP_IF_REVISION, key, NOTHING, revision, 0);
    }

    /** A condition: the key exists. */
    public static Op ifExists(String key) {
        return new Op(Constants.OP_IF_EXISTS, key, NOTHING, 0, 0);
    }

    /** A condition: the key exists, and has this value. */
    public static Op ifValue(String key, byte[] value) {
        return new Op(Constants.OP_IF_VALUE, key, value, 0, 0);
    }

    /** A condition: the lease has not ended. With the token of a lock, only its present holder can write. */
    public static Op ifLease(long lease) {
        return new Op(Constants.OP_IF_LEASE, "", NOTHING, 0, lease);
    }

    /** Returns a key as the native part takes it. */
    static byte[] key(String key) {
        if (key.indexOf('\0') >= 0) {
            throw new IllegalArgumentException("a key must not contain a zero");
        }
        return Native.text(key);
    }

    void write(long[] numbers, int number, byte[][] texts, int text) {
        numbers[number] = kind;
        numbers[number + 1] = revision;
        numbers[number + 2] = lease;
        texts[text] = key;
        texts[text + 1] = value;
    }
}
