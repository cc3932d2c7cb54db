// A program that ends calls and connections as soon as an answer arrives, while Node.js is still parsing it.
import { grpc } from "../../src/node/http2.js";

const call = { method: "GetStatus", message: new Uint8Array(), headers: {}, onProgress() {} };
for (let round = 0; round < 300; round++) {
  const [channel, stop] = [grpc().open(process.argv[2]), new AbortController()];
  const ask = async (leavesEarly) => {
    for await (const answer of channel.call({ ...call, signal: stop.signal })) if (leavesEarly) return answer;
  };
  await Promise.allSettled([ask(), ask(), ask(round % 4 === 0)]);
  const later = Promise.allSettled([ask(), ask()]);
  await null;
  if (round % 3 === 0) stop.abort();
  channel.close();
  await later;
}
console.log("done");
