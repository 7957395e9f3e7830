// Loads the native addon and provides shared helpers for errors, byte conversion and opening a server.
'use strict';

const fs = require('fs');
const path = require('path');
const { ERR, OUTCOME, START, nameOf } = require('./types');

// Checks which C library this process has loaded, because a machine can have both glibc and musl installed.
function usesMusl() {
  try {
    return process.platform === 'linux' && !/\/libc(\.so\.6|-2\.)/.test(fs.readFileSync('/proc/self/maps', 'latin1'));
  } catch {
    return fs.existsSync('/etc/alpine-release');
  }
}

const system = `${process.platform}-${process.arch}${usesMusl() ? '-musl' : ''}`;
const file = path.join(__dirname, 'prebuilds', system, 'libraft.node');
if (!fs.existsSync(file))
  throw new Error(`raft-engine does not include a native addon for ${system}: build one with \`make bindings\``);
const native = require(file);

const NOTHING = Buffer.alloc(0);

class RaftError extends Error {
  constructor(message, status, outcome, leader = 0) {
    super(message);
    this.name = 'RaftError';
    this.code = nameOf(ERR, status);
    this.outcome = nameOf(OUTCOME, outcome);
    this.leader = leader;
  }
}

class Rejected extends RaftError {
  constructor(reason, rejectionCode = 0) {
    super(reason, ERR.REJECTED, OUTCOME.APPLIED);
    this.name = 'Rejected';
    this.rejectionCode = rejectionCode;
  }
}

function errorOf(message, status, outcome, leader, rejection) {
  if (status === ERR.REJECTED)
    return Object.assign(new Rejected(message, rejection), { outcome: nameOf(OUTCOME, outcome) });
  const error = new RaftError(message, status, outcome, leader);
  if (status === ERR.CONDITION) error.op = rejection;
  return error;
}

/** Calls the addon and converts its errors to `RaftError`. */
function call(method, ...args) {
  try {
    return native[method](...args);
  } catch (error) {
    throw toRaftError(error);
  }
}

function toRaftError(error) {
  return error.status === undefined
    ? error
    : errorOf(error.message, error.status, error.outcome, error.leader, error.rejection);
}

function bytes(value) {
  if (Buffer.isBuffer(value)) return value;
  if (value === undefined || value === null) return NOTHING;
  if (typeof value === 'string') return Buffer.from(value);
  if (ArrayBuffer.isView(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  throw new TypeError(`expected a Buffer or a string, got ${typeof value}`);
}

/** Converts a value to a Buffer, copying it if necessary so that the caller can reuse the original. */
function copyOf(value) {
  const buffer = bytes(value);
  return ArrayBuffer.isView(value) ? Buffer.from(buffer) : buffer;
}

/** Validates a timeout and rounds it up to whole milliseconds. `Infinity` becomes an effectively unlimited value. */
function checkTimeout(timeoutMs) {
  if (typeof timeoutMs === 'number' && timeoutMs >= 0) return Math.min(Math.ceil(timeoutMs), Number.MAX_SAFE_INTEGER);
  throw new TypeError(`\`timeoutMs\` must be a non-negative number, got ${timeoutMs}`);
}

// Group settings, which the members agree on at bootstrap.
const GROUP_SETTINGS = ['lease_ms', 'session_expiry_ms', 'max_sessions', 'session_reply_bytes'];

/** Encodes the selected settings as alternating keys and values. */
const encodeSettings = (settings = {}, include = () => true) =>
  Object.entries(settings).filter(include).flat().map(String);
const isGroupSetting = ([key]) => GROUP_SETTINGS.includes(key);

/** Opens a server with the selected settings, excluding group settings, and returns its handle. */
async function openServer(config, include = () => true) {
  if (!Number.isSafeInteger(config.id) || config.id < (config.settings?.name === undefined ? 1 : 0)) {
    throw new TypeError(`\`id\` must be a positive integer, got ${JSON.stringify(config.id)}`);
  }
  const listen = config.listen ?? config.members?.[config.id];
  if (listen === undefined)
    throw new TypeError(`missing listen address: set \`listen\`, or add server ${config.id} to \`members\``);

  const settings = encodeSettings(config.settings, (setting) => include(setting) && !isGroupSetting(setting));
  try {
    return await call('open', config.cluster, config.id, config.dataDir, listen, settings);
  } catch (error) {
    throw toRaftError(error);
  }
}

function startMode(config) {
  if ([config.join, config.adopt, config.restore].filter(Boolean).length > 1)
    throw new TypeError('specify at most one of `join`, `adopt` and `restore`');
  if (config.join) return START.JOIN;
  if (config.adopt) return START.ADOPT;
  if (config.restore) return START.RESTORE;

  const bootstraps = Object.keys(config.members ?? {}).length > 0 || config.settings?.initial_members !== undefined;
  return bootstraps ? START.BOOTSTRAP : START.RESTART;
}

/** Starts the group and returns its handle, or a `Kv` handle if `coordination` settings are passed. */
function startGroup(server, config, coordination = undefined, deadline = undefined, versions = [0, 0], applied = 0) {
  const members = Object.entries(config.members ?? {});
  const mode = startMode(config);
  const addresses = config.join ?? members.map(([, address]) => address);
  const shared = encodeSettings(config.settings, isGroupSetting);

  return call(
    'start',
    server,
    1,
    mode,
    members.map(([id]) => Number(id)),
    addresses,
    shared,
    coordination,
    deadline,
    ...versions,
    applied,
    config.restore?.path,
    config.restore?.group ?? 0,
  );
}

module.exports = {
  NOTHING,
  RaftError,
  Rejected,
  bytes,
  call,
  copyOf,
  errorOf,
  checkTimeout,
  native,
  openServer,
  startGroup,
  toRaftError,
  encodeSettings,
};
