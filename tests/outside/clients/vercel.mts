import { anthropic } from '@ai-sdk/anthropic';
import { createGoogle } from '@ai-sdk/google';
import { openai } from '@ai-sdk/openai';
import { generateText, streamText } from 'ai';

const google = createGoogle({ baseURL: 'http://llm/v1beta' }); // it reads no variable for that
const models = [openai('gpt-5'), anthropic('claude-sonnet-4-5'), google('gemini-2.5-pro'), google.interactions('gemini-2.5-pro')];
const prompt = 'Say hello.';
const show = (error) => console.log(error.message);

await Promise.all(models.flatMap((model) => [
  generateText({ model, prompt }).then(({ text }) => console.log(text), show),
  streamText({ model, prompt, onError: ({ error }) => show(error) }).text.then(console.log, () => {}),
]));
