// What a browser lacks.
import { connect } from "quorate-client";
// @ts-expect-error A browser has no files.
import { readKey } from "quorate-client";

// @ts-expect-error The browser makes the connections.
await connect({ genesis: document.title, tls: {} });
// @ts-expect-error The package's types do not bring those of Node.js.
void [process, readKey];
