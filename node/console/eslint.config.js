import js from "@eslint/js";
import typescript from "typescript-eslint";

const globals = [
  "console",
  "process",
  "fetch",
  "URL",
  "setTimeout",
  "Buffer",
  "document",
  "window",
  "performance",
  "DataTransfer",
  "ClipboardEvent",
];

export default typescript.config(
  { ignores: ["dist", "src/schema.d.ts"] },
  js.configs.recommended,
  typescript.configs.recommended,
  { files: ["**/*.js"], languageOptions: { globals: Object.fromEntries(globals.map((name) => [name, "readonly"])) } },
  {
    files: ["src/**"],
    rules: {
      "no-restricted-syntax": [
        "error",
        {
          selector: "[name=/^(innerHTML|outerHTML|dangerouslySetInnerHTML)$/]",
          message: "Inputs of decisions must stay text.",
        },
      ],
    },
  },
);
