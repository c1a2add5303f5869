// The ways to a session: a key, a one-time token, or a sign-on at the identity provider.
import { noteWritten, post, ROOT, session } from "./api";

/** The node serves the console at `ui` too, but the provider needs to know only this address. */
const RETURN_ADDRESS = new URL("ui/", ROOT).href;
const PLACE = `verdict.sign-on.${ROOT.pathname}`;

interface Begun {
  state: string;
  verifier: string;
  fragment: string;
}

export async function signIn(proof: { key: string } | { token: string }): Promise<void> {
  session.value = await post("/sign-in", { ...proof, path: ROOT.pathname });
}

export async function beginSignOn(): Promise<void> {
  const { url, state, verifier } = await post("/sign-on", { redirect_uri: RETURN_ADDRESS });
  sessionStorage.setItem(PLACE, JSON.stringify({ state, verifier, fragment: location.hash } satisfies Begun));
  location.assign(url);
}

export const isBackFromProvider = (): boolean => new URLSearchParams(location.search).has("state");

export async function finishSignOn(): Promise<void> {
  const query = new URLSearchParams(location.search);
  const begun = JSON.parse(sessionStorage.getItem(PLACE) ?? "null") as Begun | null;
  sessionStorage.removeItem(PLACE);
  history.replaceState(null, "", location.pathname);
  // Anybody can write a link, so neither its code nor its error counts without the state.
  if (begun?.state !== query.get("state")) throw new Error("This sign-on did not begin in this tab: sign on again.");
  location.replace(begun.fragment || "#/");
  const code = query.get("code");
  if (!code)
    throw new Error(
      `The provider refuses the sign-on: ${query.get("error_description") ?? query.get("error") ?? "it sent no code"}`,
    );
  const { key, revision } = await post("/sign-on/finish", {
    redirect_uri: RETURN_ADDRESS,
    verifier: begun.verifier,
    code,
  });
  noteWritten(revision);
  await signIn({ key });
}
