queue: merchants
description: Applications and new hits that need a compliance officer, the oldest first.
order: age
due: 3d
reasons: { reject: positive, accept: negative, unclear: unknown }
lists: [terminated]
