// Text that a person has typed and not sent. It stays in this browser under their name, until they sign out.
import { signal } from "@preact/signals";
import { ROOT, session } from "./api";

const KEPT_MS = 7 * 86_400_000;
const PREFIX = `verdict.typed.${ROOT.pathname} `;
/** The texts of this tab, which also serve if the browser's storage is full. */
const recent = signal<Record<string, string>>({});
const placeOf = (subject: string): string => `${PREFIX}${encodeURIComponent(session.peek()?.name ?? "")} ${subject}`;

function remove(isOver: (place: string) => boolean): void {
  for (const place of Object.keys(localStorage))
    if (place.startsWith(PREFIX) && isOver(place)) localStorage.removeItem(place);
  recent.value = {};
}

export const typed = (subject: string): string =>
  recent.value[placeOf(subject)] ?? localStorage.getItem(placeOf(subject))?.replace(/^\d+ /, "") ?? "";

export function setTyped(subject: string, text: string): void {
  const place = placeOf(subject);
  recent.value = { ...recent.value, [place]: text };
  if (text) localStorage.setItem(place, `${Date.now()} ${text}`);
  else localStorage.removeItem(place);
}

export const forgetTyped = (): void => remove((place) => place.startsWith(placeOf("")));

remove((place) => parseInt(localStorage.getItem(place) ?? "") < Date.now() - KEPT_MS);
addEventListener("storage", (event) => event.key?.startsWith(PREFIX) && (recent.value = {}));
