// The recipes of docs/guide/cookbook.md. They load with the editor, so the first page does not carry them.
import type { Recipe } from "../rule-edit";

/** The build replaces this name with the recipes. */
declare const COOKBOOK: Recipe[];

export const recipes: Recipe[] = COOKBOOK;
