// Prints the public names of the client for TypeScript, for names.py. The argument is the file of its exports.
import { createRequire } from "node:module";

const ts = createRequire(new URL("../typescript/", import.meta.url))("typescript");
const index = process.argv[2];
const options = { strict: true, module: ts.ModuleKind.NodeNext, lib: ["lib.es2023.d.ts"], types: [] };
const program = ts.createProgram([index], options);
const checker = program.getTypeChecker();

const isOwn = (symbol) => symbol.declarations?.some((it) => !program.isSourceFileDefaultLibrary(it.getSourceFile()));
const fieldsOf = (type) => type.getProperties().filter((field) => isOwn(field) && !field.name.startsWith("#"));
const typeOf = (symbol) => checker.getTypeOfSymbol(symbol).getNonNullableType();

// A caller depends on the position of a parameter and on the fields of options, but not on the parameter's name.
function printParameters(path, signatures) {
  for (const signature of signatures) {
    for (const [position, parameter] of signature.parameters.entries()) {
      console.log(`${path}(${position})`);
      if (checker.isOptionalParameter(parameter.valueDeclaration)) console.log(`${path}(${position}) is optional`);
      for (const field of fieldsOf(typeOf(parameter))) console.log(`${path}(${position}).${field.name}`);
    }
  }
}

// The fields of `Api` are the types of the API, so the list has two levels of fields.
function printType(path, type, depth = 2) {
  console.log(path);
  printParameters(path, [...type.getCallSignatures(), ...type.getConstructSignatures()]);
  if (depth === 0) return;
  for (const variant of type.isUnion() ? type.types : [type]) {
    for (const field of fieldsOf(variant)) printType(`${path}.${field.name}`, typeOf(field), depth - 1);
  }
}

for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(index)))) {
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  if (symbol.flags & ts.SymbolFlags.Value) printType(exported.name, typeOf(symbol));
  if (symbol.flags & ts.SymbolFlags.Type) printType(exported.name, checker.getDeclaredTypeOfSymbol(symbol));
}
