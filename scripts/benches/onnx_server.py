"""ONNX Runtime behind a small server that batches: it takes the texts that wait, up to 32, and pads them."""

import asyncio
import base64
from typing import Any

import fastapi  # type: ignore[import-not-found]
import numpy  # type: ignore[import-not-found]
import onnxruntime  # type: ignore[import-not-found]
import tokenizers  # type: ignore[import-not-found]

OPTIONS = onnxruntime.SessionOptions()
OPTIONS.intra_op_num_threads = 1
SESSION = onnxruntime.InferenceSession("model.onnx", OPTIONS)
TOKENIZER = tokenizers.Tokenizer.from_file("tokenizer.json")
TOKENIZER.enable_padding()
WAITING: list[tuple[str, "asyncio.Future[bytes]"]] = []
TURN = asyncio.Lock()


def embed(texts: list[str]) -> Any:
    encoded = TOKENIZER.encode_batch(texts)
    ids, mask = (numpy.array([getattr(text, name) for text in encoded]) for name in ("ids", "attention_mask"))
    states = SESSION.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": 0 * ids})[0]
    sums = (states * mask[..., None].astype("float32")).sum(axis=1)
    return sums / numpy.linalg.norm(sums, axis=1, keepdims=True)


async def embeddings(request: dict[str, Any]) -> dict[str, Any]:
    result: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
    WAITING.append((request["input"], result))
    async with TURN:
        if not result.done():
            batch, WAITING[:32] = WAITING[:32], []
            for (_, waiter), vector in zip(batch, await asyncio.to_thread(embed, [it[0] for it in batch]), strict=True):
                waiter.set_result(vector.tobytes())
    return {"data": [{"embedding": base64.b64encode(await result).decode()}]}


app = fastapi.FastAPI()
app.post("/openai/v1/embeddings")(embeddings)
