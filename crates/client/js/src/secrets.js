// Keeps secret keys out of errors, which end up in logs.

/** How a secret key begins: in PEM, in PEM that is in Base64 again, and as PKCS#8 in Base64 or hex. */
const BEGINNING = /-----BEGIN [A-Z\d ]{0,20}PRIVATE KEY|LS0tLS1CRUdJTi|M..CAQ[AE]w|30..02010[01]30(?:0506|0d06)/;
const KEY = new RegExp(String.raw`(?:${BEGINNING.source})(?:[\w\s+/=-]|\\u\{\w+\}|\\[rn])*`, "g");
/** The secret bytes alone, in hex or Base64. */
const BARE = /^(?:(?:0x)?[\da-f]{64,}|[\w+/-]{43,}==?|[\w-]{43})$/i;

/** @param {string} message */
export const withoutSecrets = (message) => message.replace(KEY, "<a secret key>");

/** Whether what was passed as a path may be the key itself. @param {string} text */
export const mayBeSecret = (text) => BEGINNING.test(text) || BARE.test(text.trim()) || /[\p{Cc}\ufffd]/u.test(text);
