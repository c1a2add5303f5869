// The ways to a session: a key, a one-time token, or a sign-on at the identity provider.
import { hasExpired, noteWritten, post, remove, ROOT, session } from "./api";
import { forgetTyped } from "./typed";
import { flush, pending, unconfirmed } from "./undo";

/** The node serves the console at `ui` too, but the provider needs to know only this address. */
const RETURN_ADDRESS = new URL("ui/", ROOT).href;
const PLACE = `verdict.sign-on.${ROOT.pathname}`;
/** These two are in `localStorage`, because all tabs share the cookie. */
const ID_TOKEN = `verdict.id-token.${ROOT.pathname}`;
const SIGNED_OUT = `verdict.signed-out.${ROOT.pathname}`;

interface Begun {
  state: string;
  verifier: string;
  fragment: string;
}

export async function signIn(proof: { key: string } | { token: string }): Promise<void> {
  session.value = await post("/sign-in", { ...proof, path: ROOT.pathname });
}

/** Sends the browser to the provider. With `asksAgain`, the provider does not take the account of its session. */
export async function beginSignOn(asksAgain = false): Promise<void> {
  const { url, state, verifier } = await post("/sign-on", { redirect_uri: RETURN_ADDRESS });
  sessionStorage.setItem(PLACE, JSON.stringify({ state, verifier, fragment: location.hash } satisfies Begun));

  // `login` is the value that providers share. Keycloak has no `select_account`, and Google has only that.
  const prompt = new URL(url).hostname === "accounts.google.com" ? "select_account" : "login";
  // After a sign-out the provider's session may go on, and the next person must not enter with it.
  const hasSignedOut = !!localStorage.getItem(SIGNED_OUT);
  location.assign(asksAgain || hasSignedOut ? `${url}&prompt=${prompt}` : url);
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
  const request = { redirect_uri: RETURN_ADDRESS, verifier: begun.verifier, code: query.get("code") ?? "" };
  if (!request.code) {
    const name = query.get("error") ?? "it sent no code";
    const description = query.get("error_description");
    const error = description ? `${description} (${name})` : name;
    // This request only brings the error to the node's log.
    await post("/sign-on/finish", { ...request, error }).catch(() => undefined);
    throw new Error(`The provider refuses the sign-on: ${error}`);
  }
  const { key, revision, id_token } = await post("/sign-on/finish", request);
  noteWritten(revision);
  await signIn({ key });
  localStorage.setItem(ID_TOKEN, id_token ?? "");
  localStorage.removeItem(SIGNED_OUT);
}

/** Ends the session, and then sends the browser to the provider if that can end its own. */
export async function signOut(): Promise<void> {
  const last = pending.peek()?.id;
  await flush();
  if (unconfirmed().some((it) => it.id === last)) throw new Error("Your last review is not confirmed.");
  forgetTyped();
  localStorage.setItem(SIGNED_OUT, "true");
  const { sign_out_url } = await remove("/v1/session");
  const hint = localStorage.getItem(ID_TOKEN);
  localStorage.removeItem(ID_TOKEN);
  hasExpired.value = false;
  session.value = null;
  if (sign_out_url) location.assign(hint ? `${sign_out_url}&id_token_hint=${encodeURIComponent(hint)}` : sign_out_url);
}
