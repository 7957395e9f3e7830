// A remote client for a group's state machine. The API is documented in index.d.ts.
'use strict';

const { call, copyOf, native, encodeSettings } = require('./native');
const { Batcher, Requests } = require('./requests');

class Client extends Requests {
  static connect(cluster, addresses, settings = {}) {
    return new Client(call('connect', cluster, addresses.join(','), encodeSettings(settings)));
  }

  constructor(handle) {
    super('client');
    this._handle = handle;
    this._batcher = new Batcher(this, 'clientPropose');
    this._holds = 0;
    this._ended = new Promise((resolve) => {
      this._poller = native.poll(0, handle, (work) => {
        if (work === undefined) return resolve();
        native.done(work.handle);
        this._complete(work);
      });
    });
    native.keepAlive(this._poller, false);
  }

  /** Keeps the event loop alive until `promise` settles. An idle client does not stop the process from exiting. */
  async _hold(promise) {
    if (this._holds++ === 0 && !this._closing) native.keepAlive(this._poller, true);
    try {
      return await promise;
    } finally {
      if (--this._holds === 0 && !this._closing) native.keepAlive(this._poller, false);
    }
  }

  _cancel(tag) {
    native.cancel(this._handle, tag);
  }

  propose(data, options) {
    return this._hold(this._batcher.propose(data, options));
  }

  async query(request, options) {
    return (await this._hold(this._read('clientQuery', copyOf(request), options))).result;
  }

  get lineage() {
    return native.lineage(this._handle);
  }

  get credentialsExpiry() {
    const seconds = native.credentialsExpiry(this._handle);
    return seconds === 0 ? undefined : new Date(seconds * 1000);
  }

  close() {
    this._closing ??= (async () => {
      native.keepAlive(this._poller, true);
      await call('close', 0, this._handle);
      await this._ended;
      this._isFreed = true;
      call('free', 0, this._poller);
    })();
    return this._closing;
  }
}

module.exports = { Client };
