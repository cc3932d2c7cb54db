// Importing this keeps the settings of the developer's shell from the clients in tests, and from their child processes.
const NAMES = "GENESIS KEY PASSPHRASE_FILE ENDPOINTS ENDPOINT FOLLOW_MEMBERS TLS_TRUST TLS_IDENTITY".split(" ");

/** Sets these of the client's variables, named without `QUORATE_`, and unsets the others. */
export function setVariables(values) {
  for (const name of NAMES) delete process.env[`QUORATE_${name}`];
  for (const [name, value] of Object.entries(values)) process.env[`QUORATE_${name}`] = value;
}

setVariables({});
