// What only Node.js has.
import { connect, readKey } from "quorate-client";

const key = await readKey("client.pem");
await connect({ genesis: process.argv[2], key, sessions: "sessions", tls: () => ({ ca: Buffer.alloc(0) }) });
// @ts-expect-error The genesis is required.
await connect({ key });
