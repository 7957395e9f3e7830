// Made by `make header`. Do not edit.
'use strict';

/** Reads a 64-bit integer. All values from the library are below 2^53, except for timestamps. */
const read64 = (from, at) => from.readUInt32LE(at) + from.readUInt32LE(at + 4) * 0x1_0000_0000;

/** Reads a NUL-terminated string. */
const readText = (from, at) => from.toString('utf8', at, from.indexOf(0, at));

/** Returns the name of a constant, such as 'not-leader' for ERR.NOT_LEADER. */
function nameOf(family, value) {
  const found = Object.keys(family).find((name) => family[name] === value);
  return found?.toLowerCase().replaceAll('_', '-');
}

exports.nameOf = nameOf;

const ERR = Object.freeze({
  ARGUMENT: -1,
  HANDLE: -2,
  STRUCT_SIZE: -3,
  SETTING: -4,
  MEMORY: -5,
  FORKED: -6,
  IN_CALLBACK: -7,
  MODE: -8,
  CLOSED: -9,
  IO: -10,
  DIRECTORY_LOCKED: -11,
  STORAGE: -12,
  ADDRESS: -13,
  GROUP_EXISTS: -14,
  GROUP_START: -15,
  NOT_LEADER: -16,
  OVERLOADED: -17,
  TOO_LARGE: -18,
  DISK_FULL: -19,
  BUSY: -20,
  BOOTSTRAPPING: -21,
  STOPPED: -22,
  CALLBACK: -23,
  CONTACT_LOST: -24,
  TIMEOUT: -25,
  END: -26,
  INTERNAL: -27,
  TRANSFERRING: -28,
  INVALID_STATE: -29,
  ABORTED: -30,
  CANCELLED: -31,
  SESSION_EXPIRED: -32,
  REPLY_FORGOTTEN: -33,
  REJECTED: -36,
  REMOVED: -37,
  RESULT_TOO_LARGE: -38,
  DISK_STALLED: -39,
  CONDITION: -40,
  LOCK_HELD: -41,
  LEASE_ENDED: -42,
  COMPACTED: -43,
  QUOTA: -44,
  UNAVAILABLE: -45,
  AUTH: -46,
  DELETED: -47,
  VERSION_TOO_LOW: -48,
});
exports.ERR = ERR;

const OUTCOME = Object.freeze({
  NONE: 0,
  APPLIED: 1,
  NOT_APPLIED: 2,
  UNKNOWN: 3,
});
exports.OUTCOME = OUTCOME;

const ROLE = Object.freeze({
  BOOTSTRAPPING: 1,
  FOLLOWER: 2,
  PRE_CANDIDATE: 3,
  CANDIDATE: 4,
  LEADER: 5,
});
exports.ROLE = ROLE;

const HEALTH = Object.freeze({
  HEALTHY: 1,
  SLOW_STATE_MACHINE: 2,
  SLOW_DISK: 3,
  CATCHING_UP: 4,
  NO_LEADER: 5,
  STATE_MACHINE_STALLED: 6,
  RESTORING: 7,
  DISK_STALLED: 8,
  DISK_FULL: 9,
  CORRUPT: 10,
  OUTDATED: 11,
  DIVERGED: 12,
  REMOVED: 13,
  STARTING: 14,
  STOPPED: 15,
});
exports.HEALTH = HEALTH;

const MEMBER = Object.freeze({
  VOTER: 1,
  LEARNER: 2,
});
exports.MEMBER = MEMBER;

const PHASE = Object.freeze({
  NONE: 0,
  LEARNING: 1,
  JOINT: 2,
});
exports.PHASE = PHASE;

const EVENT = Object.freeze({
  BOOTSTRAPPED: 1,
  ROLE: 2,
  MEMBERS: 3,
  GROUP_STOPPED: 4,
  SERVER_STOPPED: 5,
  REFUSED: 6,
  WARNING: 7,
  REMOVED: 8,
  DIVERGED: 9,
  SNAPSHOT: 10,
  WRITABLE: 11,
  DELETED: 12,
});
exports.EVENT = EVENT;

const CHECK = Object.freeze({
  AGREED: 1,
  DIVERGED: 2,
  SPLIT: 3,
  UNDECIDED: 4,
});
exports.CHECK = CHECK;

const READ = Object.freeze({
  LINEARIZABLE: 1,
  AT_LEAST: 2,
  STALE: 3,
  LEASE: 4,
  WAIT: 256,
});
exports.READ = READ;

const START = Object.freeze({
  BOOTSTRAP: 1,
  RESTART: 2,
  JOIN: 3,
  ADOPT: 4,
  RESTORE: 5,
});
exports.START = START;

const CHANGE = Object.freeze({
  ADD: 1,
  REMOVE: 2,
  SET_ROLE: 3,
  SET_PRIORITY: 4,
  SET_ADDRESS: 5,
  SET_METADATA: 6,
  SET_SETTINGS: 7,
  RESET_WALL_TIME: 8,
});
exports.CHANGE = CHANGE;

const WORK = Object.freeze({
  APPLY: 1,
  QUERY: 2,
  SNAPSHOT: 3,
  RESTORE: 4,
  DIGEST: 5,
  COMPLETIONS: 6,
  EVENT: 7,
  END: 8,
  VALIDATE: 9,
  UPGRADE: 10,
  SET_GROUP_VERSION: 11,
  EVALUATE: 12,
});
exports.WORK = WORK;

const COMMAND = Object.freeze({
  PROPOSED_HERE: 1,
  TICK: 2,
  EFFECT: 4,
});
exports.COMMAND = COMMAND;

const OP = Object.freeze({
  GET: 1,
  LIST: 2,
  PUT: 3,
  DELETE: 4,
  DELETE_PREFIX: 5,
  IF_REVISION: 6,
  IF_EXISTS: 7,
  IF_VALUE: 8,
  IF_LEASE: 9,
  PUT_KEEPING_LEASE: 10,
});
exports.OP = OP;

const LEASE = Object.freeze({
  MANUAL: 1,
  MAY_END_EARLY: 2,
  NO_WAIT: 4,
});
exports.LEASE = LEASE;

const WATCH = Object.freeze({
  REQUIRE_LEADER: 1,
});
exports.WATCH = WATCH;

// Field offsets, in 32-bit words.

exports.WORK_ITEM = Object.freeze({
  REVISION: 0,
  TERM: 2,
  LOG_TIME: 4,
  TAG: 6,
  INDEX: 8,
  LEADER: 10,
  OFFSET: 12,
  LENGTH: 14,
  STATUS: 16,
  OUTCOME: 17,
  REJECTION_CODE: 18,
  CLIENT_LENGTH: 19,
  WALL_TIME: 20,
  FLAGS: 22,
  VERSION: 23,
  WORDS: 24,
});

exports.WORK_RESULT = Object.freeze({
  OFFSET: 0,
  LENGTH: 2,
  REJECTION_CODE: 4,
  IS_REJECTED: 5,
  WORDS: 6,
});

exports.readMember = (from, address, metadata) => ({
  id: read64(from, 0),
  address,
  metadata,
  role: nameOf(MEMBER, from.readUInt32LE(32)),
  priority: from.readInt32LE(36),
  targetRole: nameOf(MEMBER, from.readUInt32LE(40)),
  isVoting: from.readUInt32LE(44) !== 0,
  durableIndex: read64(from, 48),
  lagMs: read64(from, 56),
  isAlive: from.readUInt32LE(64) !== 0,
  isWitness: from.readUInt32LE(68) !== 0,
});

exports.readEvent = (from, message) => ({
  kind: nameOf(EVENT, from.readUInt32LE(8)),
  role: nameOf(ROLE, from.readUInt32LE(12)),
  term: read64(from, 16),
  leader: read64(from, 24),
  server: read64(from, 32),
  message,
  index: read64(from, 48),
});

exports.readGroupStatus = (from) => ({
  group: read64(from, 8),
  role: nameOf(ROLE, from.readUInt32LE(16)),
  stopped: from.readUInt32LE(20) !== 0,
  term: read64(from, 24),
  leader: read64(from, 32),
  lastIndex: read64(from, 40),
  durableIndex: read64(from, 48),
  commitIndex: read64(from, 56),
  appliedIndex: read64(from, 64),
  snapshotIndex: read64(from, 72),
  stoppedReason: readText(from, 80),
  removedIndex: read64(from, 336),
  transferringTo: read64(from, 344),
  highestId: read64(from, 352),
  changePhase: nameOf(PHASE, from.readUInt32LE(360)),
  health: nameOf(HEALTH, from.readUInt32LE(364)),
  changeDeadline: from.readBigUInt64LE(368),
  divergedIndex: read64(from, 376),
  digestIndex: read64(from, 384),
  checkResult: nameOf(CHECK, from.readUInt32LE(392)),
  ready: from.readUInt32LE(396) !== 0,
  firstIndex: read64(from, 400),
  appliedRevision: read64(from, 408),
  notBootstrappedReason: readText(from, 416),
  leaderSilenceMs: read64(from, 672),
  damage: readText(from, 680),
  version: from.readUInt32LE(936),
  format: from.readUInt32LE(940),
  outdatedReason: readText(from, 944),
});

exports.readItem = (from, key, value) => ({
  key,
  value,
  revision: read64(from, 24),
  created: read64(from, 32),
  lease: read64(from, 40),
  isLock: from.readUInt32LE(48) !== 0,
  isDeleted: from.readUInt32LE(52) !== 0,
});
