import eslint from "@eslint/js";
import globals from "globals";

export default [
  eslint.configs.recommended,
  { files: ["shipped/**/*.js"], languageOptions: { globals: globals.browser } },
  // Tests also hand functions to the browser.
  {
    files: ["*.js"],
    languageOptions: { globals: { ...globals.node, ...globals.browser } },
  },
];
