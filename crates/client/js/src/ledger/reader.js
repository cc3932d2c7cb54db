// The calls of a client that need no key, unless the ledger is private.
import { asU64 } from "../format/bytes.js";
import { asPublicKey } from "../format/key-text.js";
import { leaseBytes, topicBytes } from "../format/operations.js";
import { CALL, READ, checkOptions } from "../format/options.js";
import { agreedPages, wantsAgreement } from "./agreed.js";
import { readBlock } from "./blocks.js";
import { MAX_HEADERS, readHeaders } from "./headers.js";
import { Listing, MAX_ITEMS, asLimit, asScan, reportedPages } from "./lists.js";
import { cachedReader } from "./published.js";
import { provenMembers, reportedAccess, reportedMembers, reportedStatus } from "./registry.js";
import { asRoleName, provenApplications, provenRightsOf, provenRole, provenRoles } from "./roles.js";
import { provenLease, provenNames, provenRights, provenTopic } from "./values.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { CallOptions, Core } from "./core.js" */
/** @import { Method, Request } from "./gateway.js" */
/** @import { Items, PageOptions } from "./lists.js" */
/** @import { AccessOptions } from "./registry.js" */
/** @import { Freshness } from "./state.js" */
/** @typedef {Parameters<typeof asPublicKey>[0]} PublicKeyLike */
/**
 * A `local` list or query is one gateway's word. An `agreed` one is true and current: f + 1 members have signed it.
 * @typedef {{ guarantee?: "local" | "agreed" }} ListGuarantee
 */
/**
 * A listing yields all items, and asks for `pageSize` at a time. `limit` is another name for that, and does NOT end the
 * list: for the first few items, call `page` or leave the loop.
 * @typedef {CallOptions & Pick<PageOptions, "after" | "limit"> & { pageSize?: number } & ListGuarantee} ListOptions
 */

const LIST = ["after", "limit", ...CALL];

/** @template {keyof Items} Kind @param {Core} core @param {Kind} kind @param {ListGuarantee} options */
const pagesOf = (core, kind, options) => (wantsAgreement(options, "local") ? agreedPages : reportedPages)(core, kind);

export class LedgerReader {
  /** @param {Core} core */
  constructor(core) {
    /** @protected */
    this.core = core;
    // A logged client should not print its connections.
    Object.defineProperty(this, "core", { enumerable: false });
  }

  /** The genesis, and the members of the later epochs that the client has learned. */
  get trust() {
    return this.core.trust;
  }

  /** All gateways that the client has had, by index. */
  get gateways() {
    return this.core.listed.map(({ index, address, falseAnswers, isSilent }) => ({
      index,
      address,
      falseAnswers,
      isSilent,
    }));
  }

  /** The addresses to which reads and writes go now. They change with the members. */
  get endpoints() {
    return this.core.gateways.map(({ address }) => address);
  }

  /**
   * Adds a gateway, such as the relay for a new member, and returns its index.
   * @param {string} address
   */
  addGateway(address) {
    return this.core.addGateway(address).index;
  }

  /**
   * Calls one gateway, and returns its answer UNVERIFIED.
   * @template {Method} M
   * @param {number} gateway @param {M} method @param {Request<M>} request @param {CallOptions} [options]
   */
  async call(gateway, method, request, options = {}) {
    checkOptions(options, CALL);
    return this.core.result(options, async (signal) => ({
      ...(await this.core.gateway(gateway).call(method, request ?? {}, signal)),
      unproven: ["*"],
    }));
  }

  /**
   * The proven members of an epoch.
   * @param {bigint | number} epoch
   * @param {CallOptions} [options]
   */
  async membersOf(epoch, options = {}) {
    checkOptions(options, CALL);
    return this.core.result(options, (signal) => provenMembers(this.core, asU64(epoch, "the epoch"), signal));
  }

  /**
   * A topic's `length` and running `hash`, proven.
   * @param {BytesLike} name
   * @param {CallOptions & Freshness} [options]
   */
  async topic(name, options = {}) {
    checkOptions(options, READ);
    return this.core.result(options, (signal) => provenTopic(this.core, topicBytes(name), options, signal));
  }

  /**
   * Who holds a lease, proven. `lease` is null if nobody does.
   * @param {BytesLike} name
   * @param {CallOptions & Freshness} [options]
   */
  async lease(name, options = {}) {
    checkOptions(options, READ);
    return this.core.result(options, (signal) => provenLease(this.core, leaseBytes(name), options, signal));
  }

  /**
   * Whether a public key is registered, and may send and read at all, proven. `rightsOf` adds its roles.
   * @param {PublicKeyLike} key
   * @param {CallOptions & Freshness} [options]
   */
  async rights(key, options = {}) {
    checkOptions(options, READ);
    return this.core.result(options, (signal) => provenRights(this.core, asPublicKey(key), options, signal));
  }

  /**
   * Like `rights`, with the key's `roles`, all their `permissions`, its `budget` and what it has `used`, proven.
   * @param {PublicKeyLike} key
   * @param {CallOptions & Freshness} [options]
   */
  async rightsOf(key, options = {}) {
    checkOptions(options, READ);
    return this.core.result(options, (signal) => provenRightsOf(this.core, asPublicKey(key), options, signal));
  }

  /**
   * The reader key that a client has published, proven by a current read that began at most 60 s ago.
   * @param {PublicKeyLike} key Any of the client's keys.
   * @param {CallOptions} [options]
   * @returns {Promise<import("../format/readers.js").Reader>}
   */
  async reader(key, options = {}) {
    checkOptions(options, CALL);
    return cachedReader(this.core, key, options);
  }

  /**
   * A role with its budget and all its grants, proven. One that operators have never named is empty, except `default`.
   * @param {string} name
   * @param {CallOptions & Freshness} [options]
   */
  async role(name, options = {}) {
    checkOptions(options, READ);
    return this.core.result(options, (signal) => provenRole(this.core, asRoleName(name), options, signal));
  }

  /**
   * All roles in the order of their names, or `limit` of those behind the name `after`. Each is proven, but a gateway
   * could leave one out.
   * @param {CallOptions & Freshness & { after?: string | null, limit?: number }} [options]
   */
  async roles(options = {}) {
    checkOptions(options, ["after", "limit", ...READ]);
    const { after = null, limit } = options;
    const range = {
      after: after === null ? "" : asRoleName(after),
      limit: limit === undefined ? Infinity : asLimit(limit, MAX_ITEMS),
    };
    return this.core.result(options, (signal) => provenRoles(this.core, range, options, signal));
  }

  /**
   * The ledger's `applications`, proven: that of the genesis, and then those that operators have added. Contracts
   * are among them, and a gateway could leave one out.
   * @param {CallOptions & Freshness} [options]
   */
  async applications(options = {}) {
    checkOptions(options, READ);
    return this.core.result(options, (signal) => provenApplications(this.core, options, signal));
  }

  /**
   * The present or last name of each key that has had one, by the key in hex. The default guarantee is `proven`.
   * @param {Iterable<PublicKeyLike>} keys @param {CallOptions & Freshness} [options]
   */
  async names(keys, options = {}) {
    checkOptions(options, READ);
    const [all, guarantee] = [Array.from(keys, asPublicKey), options.guarantee ?? "proven"];
    return this.core.result(options, (signal) => provenNames(this.core, all, { ...options, guarantee }, signal));
  }

  /**
   * A verified block; by default the newest.
   * @param {bigint | number} [height]
   * @param {CallOptions} [options]
   */
  async block(height = 0n, options = {}) {
    checkOptions(options, CALL);
    return this.core.result(options, (signal) => readBlock(this.core, asU64(height, "the height"), signal));
  }

  /**
   * Up to `limit` verified headers from the height `from` on; by default the newest ones that a gateway has. The one
   * with the index `gateway` is asked first.
   * @param {CallOptions & { from?: bigint | number, limit?: number, gateway?: number | null }} [options]
   */
  async headers(options = {}) {
    checkOptions(options, ["from", "limit", "gateway", ...CALL]);
    const { from = 0n, limit = MAX_HEADERS, gateway = null } = options;
    const prefer = gateway === null ? undefined : this.core.gateway(gateway);
    const wanted = { from: asU64(from, "from"), limit: asLimit(limit, MAX_HEADERS), prefer };
    return this.core.result(options, (signal) => readHeaders(this.core, wanted, signal));
  }

  /**
   * One page of a list, by default as one gateway reports it.
   * @template {keyof Items} Kind
   * @param {Kind} kind
   * @param {CallOptions & PageOptions & ListGuarantee} [options]
   */
  async page(kind, options = {}) {
    checkOptions(options, ["prefix", "values", "guarantee", ...LIST]);
    const [scan, { read, lowest }] = [asScan(kind, options), pagesOf(this.core, kind, options)];
    return this.core.result(options, async (signal) => read(scan, signal, { atLeast: (await lowest?.(signal)) ?? 0n }));
  }

  /**
   * The keys with a prefix, in order; by default as reported.
   * @param {BytesLike} [prefix]
   * @param {ListOptions} [options]
   */
  keys(prefix = "", options = {}) {
    checkOptions(options, ["pageSize", "guarantee", ...LIST]);
    return new Listing(
      this.core,
      pagesOf(this.core, "keys", options),
      asScan("keys", { ...options, prefix }),
      options,
      (item) => item.key,
    );
  }

  /**
   * Like `keys`, with values.
   * @param {BytesLike} [prefix]
   * @param {ListOptions} [options]
   */
  items(prefix = "", options = {}) {
    checkOptions(options, ["pageSize", "guarantee", ...LIST]);
    const scan = asScan("keys", { ...options, prefix, values: true });
    const pages = pagesOf(this.core, "keys", options);
    return new Listing(this.core, pages, scan, options, (item) => ({
      ...item,
      value: item.value ?? new Uint8Array(),
      unproven: [...pages.unproven],
    }));
  }

  /**
   * The names of the topics with a prefix; by default as reported.
   * @param {BytesLike} [prefix]
   * @param {ListOptions} [options]
   */
  topics(prefix = "", options = {}) {
    checkOptions(options, ["pageSize", "guarantee", ...LIST]);
    return new Listing(
      this.core,
      pagesOf(this.core, "topics", options),
      asScan("topics", { ...options, prefix }),
      options,
      (item) => item.name,
    );
  }

  /**
   * The members and the proposals to change them, as reported.
   * @param {CallOptions} [options]
   */
  async members(options = {}) {
    checkOptions(options, CALL);
    return this.core.result(options, (signal) => reportedMembers(this.core, signal));
  }

  /**
   * The settings, and one page of a list, as reported.
   * @param {CallOptions & AccessOptions} [options]
   */
  async access(options = {}) {
    checkOptions(options, ["list", "name", ...LIST]);
    return this.core.result(options, async (signal) => reportedAccess(this.core, options, signal));
  }

  /**
   * Each gateway's `status`, or else the `error`.
   * @param {CallOptions} [options]
   */
  async status(options = {}) {
    checkOptions(options, CALL);
    return this.core.result(options, (signal) => reportedStatus(this.core, signal));
  }
}
