// The check of a webhook's signature.
import { Webhook, WebhookVerificationError } from "standardwebhooks";
import { WebhookInvalid } from "./errors.js";

/** Returns the event of a signed body. Pass the body as it came. An event can repeat, under one `webhook-id`. */
export function verifyWebhook(
  secret: string,
  body: string | Uint8Array,
  headers: Headers | Record<string, string | string[] | undefined>,
): { type: string; timestamp: string; data: unknown } {
  const pairs = headers instanceof Headers ? [...headers] : Object.entries(headers);
  const texts = Object.fromEntries(pairs.map(([name, value]) => [name, String(value ?? "")]));
  const text = typeof body === "string" ? body : new TextDecoder().decode(body);
  try {
    return new Webhook(secret.trim()).verify(text, texts) as ReturnType<typeof verifyWebhook>;
  } catch (error) {
    throw error instanceof WebhookVerificationError ? new WebhookInvalid(error.message) : error;
  }
}
