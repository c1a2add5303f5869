import js from "@eslint/js";
import typescript from "typescript-eslint";

export default typescript.config(
  { ignores: ["dist", "src/schema.ts"] },
  js.configs.recommended,
  typescript.configs.recommended,
  {
    files: ["tests/*"],
    languageOptions: { globals: { console: "readonly", process: "readonly", Buffer: "readonly" } },
  },
);
