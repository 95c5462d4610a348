import { Agent, run } from '@openai/agents';

for (const stream of [false, true]) {
  try {
    const result = await run(new Agent({ name: 'greeter' }), 'Say hello.', { stream });
    await result.completed;
    console.log(result.finalOutput);
  } catch (error) {
    console.log(error.message);
  }
}
