import ollama

MESSAGES = [{"role": "user", "content": "Say hello."}]

for call in (
    lambda: ollama.chat("first", MESSAGES),
    lambda: list(ollama.chat("second", MESSAGES, stream=True))[-1],
    lambda: ollama.generate("second:latest", "Say hello."),
    lambda: list(ollama.generate("both", "Say hello.", stream=True))[-1],
):
    try:
        last = call()
        print(
            f"prompt eval count: {last.prompt_eval_count}, eval count: {last.eval_count}"
        )  # as in `ollama run --verbose`
    except ollama.ResponseError as e:
        print(e)
