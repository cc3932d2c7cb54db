// The calls of a client that need no key, unless the ledger is private.
import { asU64 } from "../format/bytes.js";
import { asPublicKey } from "../format/key-text.js";
import { leaseBytes, topicBytes } from "../format/operations.js";
import { CALL, READ, checkOptions } from "../format/options.js";
import { readBlock } from "./blocks.js";
import { MAX_HEADERS, readHeaders } from "./headers.js";
import { Listing, MAX_ITEMS, asLimit, readPage, spaceOf } from "./lists.js";
import { asLevel } from "./pages.js";
import { cachedReader } from "./published.js";
import { provenMembers, reportedMembers, reportedStatus } from "./registry.js";
import { asRoleName, provenRightsOf, readApplications, readRole, readRoles } from "./roles.js";
import { readAccess } from "./settings.js";
import { provenLease, provenNames, provenRights, provenTopic } from "./values.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { CallOptions, Core } from "./core.js" */
/** @import { Method, Request } from "./gateway.js" */
/** @import { Items, ListOptions, PageOptions } from "./lists.js" */
/** @import { ListFreshness, ListLevel } from "./pages.js" */
/** @import { AccessOptions } from "./settings.js" */
/** @import { Freshness } from "./state.js" */
/** @typedef {Parameters<typeof asPublicKey>[0]} PublicKeyLike */

const LIST = ["after", "limit", "guarantee", "since", ...CALL];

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
   * A role with its budget and all its grants. One that operators have never named is empty, except `default`.
   * @param {string} name
   * @param {CallOptions & ListFreshness} [options]
   */
  async role(name, options = {}) {
    checkOptions(options, READ);
    return this.core.result(options, (signal) => readRole(this.core, asRoleName(name), asLevel(options), signal));
  }

  /**
   * All roles in the order of their names, or `limit` of those behind the name `after`.
   * @param {CallOptions & ListFreshness & { after?: string | null, limit?: number }} [options]
   */
  async roles(options = {}) {
    checkOptions(options, ["after", "limit", ...READ]);
    const { after = null, limit } = options;
    const range = {
      after: after === null ? "" : asRoleName(after),
      limit: limit === undefined ? Infinity : asLimit(limit, MAX_ITEMS),
    };
    return this.core.result(options, (signal) => readRoles(this.core, range, asLevel(options), signal));
  }

  /**
   * The ledger's `applications`: that of the genesis, and then those that operators have added, contracts included.
   * @param {CallOptions & ListFreshness} [options]
   */
  async applications(options = {}) {
    checkOptions(options, READ);
    return this.core.result(options, (signal) => readApplications(this.core, asLevel(options), signal));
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
   * One page of a list.
   * @template {keyof Items} Kind
   * @param {Kind} kind
   * @param {CallOptions & PageOptions} [options]
   */
  async page(kind, options = {}) {
    checkOptions(options, ["prefix", "values", "at", ...LIST]);
    return this.core.result(options, (signal) => readPage(this.core, kind, options, signal));
  }

  /**
   * The keys with a prefix, in order.
   * @param {BytesLike} [prefix]
   * @param {ListOptions} [options]
   */
  keys(prefix = "", options = {}) {
    checkOptions(options, ["pageSize", ...LIST]);
    return new Listing(this.core, spaceOf("keys"), prefix, options, (item) => item.key);
  }

  /**
   * Like `keys`, with values.
   * @param {BytesLike} [prefix]
   * @param {ListOptions} [options]
   */
  items(prefix = "", options = {}) {
    checkOptions(options, ["pageSize", ...LIST]);
    return new Listing(this.core, spaceOf("keys", true), prefix, options, (item, unproven) => ({
      ...item,
      value: item.value ?? new Uint8Array(),
      unproven: [...unproven],
    }));
  }

  /**
   * The names of the topics with a prefix.
   * @param {BytesLike} [prefix]
   * @param {ListOptions} [options]
   */
  topics(prefix = "", options = {}) {
    checkOptions(options, ["pageSize", ...LIST]);
    return new Listing(this.core, spaceOf("topics"), prefix, options, (item) => item.name);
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
   * The settings, and one page of a list.
   * @param {CallOptions & AccessOptions & ListLevel} [options]
   */
  async access(options = {}) {
    checkOptions(options, ["list", "name", ...LIST]);
    return this.core.result(options, async (signal) => readAccess(this.core, options, signal));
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
