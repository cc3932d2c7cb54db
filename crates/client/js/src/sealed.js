// The entry `quorate-client/sealed`: all that needs HPKE, and so the package's optional peers.

export { Reader } from "./format/readers.js";
export { isSealed } from "./format/sealed.js";
export { disclose, open, seal, sealDetached, unseal, unsealUnchecked } from "./sealed/calls.js";
export { ReaderKey } from "./sealed/keys.js";

/** @typedef {import("./sealed/calls.js").OpenOptions} OpenOptions */
/** @typedef {import("./sealed/calls.js").SealOptions} SealOptions */
