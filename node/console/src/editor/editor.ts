// The editor of YAML. It is a file of its own, which a page loads when it needs it.
import {
  acceptCompletion,
  autocompletion,
  type Completion,
  type CompletionContext,
  type CompletionResult,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { type Diagnostic, lintGutter, setDiagnostics } from "@codemirror/lint";
import { search, searchKeymap } from "@codemirror/search";
import { EditorState } from "@codemirror/state";
import { EditorView, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { locator, type Place } from "./yaml";

export { recipes } from "./cookbook";
export { append, readYaml, removeFrom, setInMap, setScalar } from "./yaml";

export interface Word {
  label: string;
  detail?: string;
  isQuoted?: boolean;
}
export interface Remark extends Place {
  severity: "error" | "warning";
}
export interface Options {
  label: string;
  text: string;
  isReadOnly: boolean;
  /** Whether the text is one condition, and no YAML. */
  isCondition?: boolean;
  words: () => Word[];
  onChange: (text: string) => void;
}
export interface Editor {
  setText: (text: string) => void;
  setRemarks: (remarks: Remark[]) => void;
  reveal: (place: Place) => void;
  destroy: () => void;
}

const theme = EditorView.theme({
  "&": { fontSize: "13px", backgroundColor: "var(--card)" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.6" },
  ".cm-content": { caretColor: "var(--text) !important" },
  ".cm-gutters, .cm-panels": {
    backgroundColor: "var(--soft) !important",
    color: "var(--faint) !important",
    border: "none !important",
  },
  ".cm-tooltip": {
    backgroundColor: "var(--card) !important",
    border: "1px solid var(--edge) !important",
    borderRadius: "6px",
  },
  ".cm-button, .cm-textfield": { background: "var(--card) !important", color: "var(--text)" },
  ".cm-lintRange": {
    backgroundImage: "none !important",
    textDecoration: "underline wavy var(--warn)",
    textUnderlineOffset: "3px",
  },
  ".cm-lintRange-error": { textDecorationColor: "var(--bad)" },
  ".cm-lint-marker": {
    content: "normal !important",
    width: "8px",
    height: "8px",
    marginTop: "4px",
    borderRadius: "50%",
    background: "var(--warn)",
  },
  ".cm-lint-marker-error": { background: "var(--bad)" },
});
const colours = HighlightStyle.define([
  { tag: tags.propertyName, color: "var(--accent)" },
  { tag: tags.string, color: "var(--good)" },
  { tag: [tags.comment, tags.punctuation], color: "var(--faint)" },
]);

function complete(context: CompletionContext, words: Word[]): CompletionResult | null {
  const typed = context.matchBefore(/[\w.]*/);
  const before = context.state.sliceDoc(context.state.doc.lineAt(context.pos).from, typed?.from);
  const isQuoted = /(listed|keywords|name_match|lookup)\("$/.test(before);
  if (!typed || (!typed.text && !context.explicit && !isQuoted) || /#|description:/.test(before)) return null;
  const options: Completion[] = words.filter((word) => !!word.isQuoted === isQuoted);
  return { from: typed.from, options, validFor: /^[\w.]*$/ };
}

const columnLocator: typeof locator =
  (text) =>
  ({ message }) => {
    const from = Math.min(text.length, Number(/^column (\d+):/.exec(message)?.[1] ?? 1) - 1);
    return [from, from + (/^([\w.]+|.)/.exec(text.slice(from))?.[0].length ?? 0)];
  };

export function mount(host: HTMLElement, { label, text, isReadOnly, isCondition, words, onChange }: Options): Editor {
  // In a shadow root the editor needs no style element, which the content security policy forbids.
  const root = host.shadowRoot ?? host.attachShadow({ mode: "open" });
  const lineEnd = text.includes("\r\n") ? "\r\n" : "\n";
  const written = (): string => view.state.doc.toString().replaceAll("\n", lineEnd);
  let isSetting = false;
  const view: EditorView = new EditorView({
    root,
    parent: root,
    doc: text,
    extensions: [
      isCondition ? [] : [lineNumbers(), lintGutter(), search(), yaml(), syntaxHighlighting(colours)],
      EditorView.theme(isCondition ? { ".cm-content": { minHeight: "72px" } } : { "&": { height: "68vh" } }),
      history(),
      theme,
      EditorView.lineWrapping,
      autocompletion({ override: [(context) => complete(context, words())], icons: false }),
      keymap.of([{ key: "Tab", run: acceptCompletion }, ...defaultKeymap, ...historyKeymap, ...searchKeymap]),
      EditorState.readOnly.of(isReadOnly),
      EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
      EditorView.updateListener.of((update) => update.docChanged && !isSetting && onChange(written())),
    ],
  });
  return {
    setText(insert) {
      isSetting = true;
      if (insert !== written()) view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert } });
      isSetting = false;
    },
    setRemarks(remarks) {
      const locate = (isCondition ? columnLocator : locator)(view.state.doc.toString());
      const mark = (remark: Remark): Diagnostic => {
        const [from, to] = locate(remark);
        return { from, to, severity: remark.severity, message: remark.message };
      };
      view.dispatch(setDiagnostics(view.state, remarks.map(mark)));
    },
    reveal(place) {
      const [anchor, head] = locator(view.state.doc.toString())(place);
      view.dispatch({ selection: { anchor, head }, effects: EditorView.scrollIntoView(anchor, { y: "center" }) });
      view.focus();
    },
    destroy: () => view.destroy(),
  };
}
