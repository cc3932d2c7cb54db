// What only Node.js has.
import { connect, readKey } from "quorate-client";

const key = await readKey("client.pem");
await connect({ genesis: process.argv[2], key, sessions: "sessions", tls: () => ({ ca: Buffer.alloc(0) }) });
await connect();
await connect({ key: null, endpoints: null });
// @ts-expect-error A key is not a path.
await connect({ key: "client.pem" });
