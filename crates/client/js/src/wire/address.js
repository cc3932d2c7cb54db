import { InputError } from "../errors.js";

const DEFAULT_PORT = 7238;

/**
 * Reads HOST, HOST:PORT, or a URL with http or https. The result has a scheme, and no slash at its end.
 * @param {string} address
 * @param {"http" | "https"} [scheme] For an address without one.
 */
export function parseAddress(address, scheme = "http") {
  const text = typeof address === "string" ? address.trim() : "";
  const host = /^[\da-f]*:[\da-f]*:[\da-f:.]*$/i.test(text) ? `[${text}]` : text;
  const full = text.includes("://") ? text : `${scheme}://${host}${/:\d*\/?$/.test(host) ? "" : `:${DEFAULT_PORT}`}`;
  const url = URL.canParse(full) && !/\s|^\//.test(text) ? new URL(full) : null;
  if (!url || !/^https?:$/.test(url.protocol) || url.port === "0" || url.href !== url.origin + url.pathname) {
    throw new InputError(`the endpoint "${String(address)}" is not HOST:PORT, http://HOST:PORT or https://HOST:PORT`);
  }
  return url.href.replace(/\/+$/, "");
}
