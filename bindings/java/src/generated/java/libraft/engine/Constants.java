// Made by `make header`. Do not edit.
package libraft.engine;

/** Constants of the C library, and the byte offsets of its struct fields. */
final class Constants {
    static final int READ_LINEARIZABLE = 1;
    static final int READ_AT_LEAST = 2;
    static final int READ_STALE = 3;
    static final int READ_LEASE = 4;
    static final int READ_WAIT = 256;
    static final int START_BOOTSTRAP = 1;
    static final int START_RESTART = 2;
    static final int START_JOIN = 3;
    static final int START_ADOPT = 4;
    static final int START_RESTORE = 5;
    static final int CHANGE_ADD = 1;
    static final int CHANGE_REMOVE = 2;
    static final int CHANGE_SET_ROLE = 3;
    static final int CHANGE_SET_PRIORITY = 4;
    static final int CHANGE_SET_ADDRESS = 5;
    static final int CHANGE_SET_METADATA = 6;
    static final int CHANGE_SET_SETTINGS = 7;
    static final int CHANGE_RESET_WALL_TIME = 8;
    static final int WORK_APPLY = 1;
    static final int WORK_QUERY = 2;
    static final int WORK_SNAPSHOT = 3;
    static final int WORK_RESTORE = 4;
    static final int WORK_DIGEST = 5;
    static final int WORK_COMPLETIONS = 6;
    static final int WORK_EVENT = 7;
    static final int WORK_END = 8;
    static final int WORK_VALIDATE = 9;
    static final int WORK_UPGRADE = 10;
    static final int WORK_SET_GROUP_VERSION = 11;
    static final int WORK_EVALUATE = 12;
    static final int COMMAND_PROPOSED_HERE = 1;
    static final int COMMAND_TICK = 2;
    static final int COMMAND_EFFECT = 4;
    static final int OP_GET = 1;
    static final int OP_LIST = 2;
    static final int OP_PUT = 3;
    static final int OP_DELETE = 4;
    static final int OP_DELETE_PREFIX = 5;
    static final int OP_IF_REVISION = 6;
    static final int OP_IF_EXISTS = 7;
    static final int OP_IF_VALUE = 8;
    static final int OP_IF_LEASE = 9;
    static final int OP_PUT_KEEPING_LEASE = 10;
    static final int LEASE_MANUAL = 1;
    static final int LEASE_MAY_END_EARLY = 2;
    static final int LEASE_NO_WAIT = 4;
    static final int WATCH_REQUIRE_LEADER = 1;
    static final int WORK_ITEM_REVISION = 0;
    static final int WORK_ITEM_TERM = 8;
    static final int WORK_ITEM_LOG_TIME = 16;
    static final int WORK_ITEM_TAG = 24;
    static final int WORK_ITEM_INDEX = 32;
    static final int WORK_ITEM_LEADER = 40;
    static final int WORK_ITEM_OFFSET = 48;
    static final int WORK_ITEM_LENGTH = 56;
    static final int WORK_ITEM_STATUS = 64;
    static final int WORK_ITEM_OUTCOME = 68;
    static final int WORK_ITEM_REJECTION_CODE = 72;
    static final int WORK_ITEM_CLIENT_LENGTH = 76;
    static final int WORK_ITEM_WALL_TIME = 80;
    static final int WORK_ITEM_FLAGS = 88;
    static final int WORK_ITEM_VERSION = 92;
    static final int WORK_ITEM_BYTES = 96;
    static final int WORK_RESULT_OFFSET = 0;
    static final int WORK_RESULT_LENGTH = 8;
    static final int WORK_RESULT_REJECTION_CODE = 16;
    static final int WORK_RESULT_IS_REJECTED = 20;
    static final int WORK_RESULT_BYTES = 24;

    private Constants() {}
}
