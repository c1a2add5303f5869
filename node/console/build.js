// Builds `dist/`, which the program embeds. The same sources give the same bytes.
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { readCookbook } from "./cookbook.js";

const FIRST_PAGE_BYTES_MAX = 150_000;
const ALL_BYTES_MAX = 1_000_000;

const { metafile } = await build({
  entryPoints: { main: "src/main.tsx", editor: "src/editor/editor.ts" },
  outdir: "dist",
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  legalComments: "none",
  metafile: true,
  define: { COOKBOOK: JSON.stringify(readCookbook()) },
});
for (const name of ["index.html", "icon.svg"]) copyFileSync(`src/${name}`, `dist/${name}`);

const folders = Object.keys(metafile.inputs).flatMap(
  (path) => path.match(/^node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? [],
);
const licences = [...new Set(folders)].sort().map((folder) => {
  const file = readdirSync(folder).find((name) => /^licen[cs]e/i.test(name));
  return `${folder.replace("node_modules/", "")}\n\n${readFileSync(`${folder}/${file}`, "utf8")}`;
});
writeFileSync("dist/licences.txt", licences.join("\n\n"));

const total = (names, measure) => names.reduce((sum, name) => sum + measure(readFileSync(`dist/${name}`)).length, 0);
const first = total(["index.html", "main.js", "main.css", "icon.svg"], gzipSync);
const all = total(readdirSync("dist"), (bytes) => bytes);
console.log(`first page: ${first} bytes compressed; all files: ${all} bytes`);
if (first > FIRST_PAGE_BYTES_MAX || all > ALL_BYTES_MAX) throw new Error("the console is above its budget");
