import js from "@eslint/js";
import globals from "globals";

const forNode = ["src/node.js", "src/node/**"];

export default [
  { ignores: ["types/"] },
  js.configs.recommended,
  {
    languageOptions: { globals: globals["shared-node-browser"] },
    rules: { eqeqeq: ["error", "always", { null: "ignore" }], "prefer-const": "error", "no-var": "error" },
  },
  { files: [...forNode, "test/**"], languageOptions: { globals: globals.nodeBuiltin } },
  {
    // Browsers load these files as they are, without a bundler.
    files: ["src/**"],
    ignores: [...forNode, "src/sealed/keys.js"],
    rules: { "no-restricted-imports": ["error", { patterns: [{ regex: "^[^.]|/node(/|\\.js$)" }] }] },
  },
];
