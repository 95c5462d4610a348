import { SendMessageRequest } from '@a2a-js/sdk';
import { ClientFactory } from '@a2a-js/sdk/client';

const client = await new ClientFactory().createFromUrl('http://greeter');
const question = () => SendMessageRequest.fromJSON({
  message: { messageId: crypto.randomUUID(), role: 'ROLE_USER', parts: [{ text: 'Say hello.' }] },
});

const task = await client.sendMessage(question());
console.log((await client.getTask({ id: task.id })).status.message.parts[0].content.value);

const events = await Array.fromAsync(client.sendMessageStream(question()));
console.log(events.at(-1).payload.value.status.message.parts[0].content.value);
