"""A sample call for each API line of proxy/agents/read/apis.def, under the same name. test_apis.py sends them.

Each call is for the model "m", and its provider bills 100 input and 20 output tokens.

    path, request   what the client sends
    response        the whole response
    stream          the events of a streamed one, if the API has that. Only the last one may show that the stream is complete
    lines           true if those events are lines of JSON, and not server-sent events
    error           what the client gets once its budget is used up
    span            the provider and the operation
"""

from unittest.mock import ANY

CHAT = {"model": "m", "messages": []}
ERROR = {"type": "error", "error": {"type": "rate_limit_error", "code": "insufficient_quota", "message": ANY}}
GEMINI = {
    "modelVersion": "m",
    "usageMetadata": {"promptTokenCount": 100, "candidatesTokenCount": 5, "totalTokenCount": 120},
}
INTERACTION = {
    "id": "v1_a",
    "model": "m",
    "usage": {
        "total_tokens": 120,
        "total_input_tokens": 90,
        "total_tool_use_tokens": 10,
        "total_output_tokens": 5,
        "total_thought_tokens": 15,
    },
}

SAMPLES = {
    "OPENAI": dict(
        path="/v1/chat/completions",
        request=CHAT,
        response={"model": "m", "usage": {"prompt_tokens": 100, "completion_tokens": 20}},
        stream=[
            {"model": "m", "choices": [{"delta": {"content": "a"}, "finish_reason": None}]},
            {
                "model": "m",
                "choices": [{"finish_reason": "stop"}],
                "usage": {"prompt_tokens": 100, "completion_tokens": 20},
            },
        ],
        error=ERROR,
        span=("openai", "chat"),
    ),
    "ANTHROPIC": dict(
        path="/v1/messages",
        request=CHAT,
        response={"model": "m", "usage": {"input_tokens": 40, "cache_read_input_tokens": 60, "output_tokens": 20}},
        stream=[
            {
                "type": "message_start",
                "message": {"model": "m", "stop_reason": None, "usage": {"input_tokens": 100, "output_tokens": 1}},
            },
            {"type": "content_block_delta", "delta": {"text": "a"}},
            {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": 20}},
        ],
        error=ERROR,
        span=("anthropic", "chat"),
    ),
    "GEMINI": dict(
        path="/v1beta/models/m:generateContent",
        request={"contents": [{"parts": []}]},
        response=GEMINI,
        stream=[
            {"candidates": [{"content": {"parts": [{"text": "a"}]}}], **GEMINI},
            {"candidates": [{"content": {"parts": [{"text": "b"}]}, "finishReason": "STOP"}], **GEMINI},
        ],
        error={"error": {"code": 429, "message": ANY, "status": "RESOURCE_EXHAUSTED"}},
        span=("gcp.gen_ai", "generate_content"),
    ),
    "INTERACTIONS": dict(
        path="/v1/interactions",
        request={"model": "m", "input": "a"},
        response=INTERACTION,
        stream=[
            {"interaction": {"id": "v1_a", "model": "m"}, "event_type": "interaction.created"},
            {"usage": {"total_input_tokens": 90}, "event_type": "step.stop"},
            {"delta": {"text": "a", "type": "text"}, "event_type": "step.delta"},
            {"interaction": INTERACTION, "event_type": "interaction.completed"},
        ],
        error={"error": {"code": 429, "message": ANY, "status": "RESOURCE_EXHAUSTED"}},
        span=("gcp.gen_ai", "chat"),
    ),
    "BEDROCK": dict(  # its streams are binary; see ../unit/test_unframe.c
        path="/model/m/converse",
        request={"messages": [{"role": "user"}]},
        response={"usage": {"inputTokens": 100, "outputTokens": 20}},
        error={"message": ANY},
        span=("aws.bedrock", "chat"),
    ),
    "OLLAMA": dict(
        path="/api/chat",
        request=CHAT,
        lines=True,
        response={"model": "m", "prompt_eval_count": 100, "eval_count": 20},
        stream=[
            {"model": "m", "message": {"content": "a"}, "done": False},
            {"model": "m", "done": True, "done_reason": "stop", "prompt_eval_count": 100, "eval_count": 20},
        ],
        error={"error": ANY},
        span=("ollama", "chat"),
    ),
}
