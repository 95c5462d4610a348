from google import genai

MODEL, PROMPT = "gemini-2.5-pro", "Say hello."
client = genai.Client()


def interact(**options):
    return client.interactions.create(model=MODEL, input=PROMPT, **options)


for call in (
    lambda: interact().output_text,
    lambda: interact(previous_interaction_id=interact().id).output_text,
    lambda: "".join(event.delta.text for event in interact(stream=True) if event.event_type == "step.delta"),
    lambda: client.models.generate_content(model=MODEL, contents=PROMPT).text,
):
    try:
        print(call())
    except Exception as e:  # the two APIs share no class of errors
        print(e)
