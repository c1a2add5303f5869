// The tar stream in which a node takes a model's folder.
const BLOCK = 512;

function header(name: string, size: number): Uint8Array<ArrayBuffer> {
  const [block, encoder] = [new Uint8Array(BLOCK), new TextEncoder()];
  if (encoder.encode(name).length > 100)
    throw new Error(`The path ${name} has more than 100 bytes: use verdict model push.`);
  const octal = (value: number, digits: number): string => value.toString(8).padStart(digits, "0");
  const fields: [number, string][] = [
    [0, name],
    [100, "0000644"],
    [124, octal(size, 11)],
    [136, octal(0, 11)],
    [148, " ".repeat(8)],
    [156, "0"],
    [257, "ustar\x0000"],
  ];
  for (const [start, text] of fields) block.set(encoder.encode(text), start);
  block.set(
    encoder.encode(
      `${octal(
        block.reduce((sum, byte) => sum + byte, 0),
        6,
      )}\0`,
    ),
    148,
  );
  return block;
}

/** Packs the files of a chosen folder, without the folder's own name and without hidden files. */
export function tar(files: File[]): Blob {
  const named = files
    .map((file) => [file.webkitRelativePath.replace(/^[^/]*\//, ""), file] as const)
    .filter(([name]) => !/(^|\/)\./.test(name));
  return new Blob([
    ...named.flatMap(([name, file]) => [header(name, file.size), file, new Uint8Array(-file.size & (BLOCK - 1))]),
    new Uint8Array(2 * BLOCK),
  ]);
}
