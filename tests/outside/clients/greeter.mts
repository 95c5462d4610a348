// An A2A agent on port 9000. It ends each task with the model's answer, or fails it with the model's error.
import { AgentCard, Task, TaskStatusUpdateEvent } from '@a2a-js/sdk';
import { AgentEvent, DefaultRequestHandler, InMemoryTaskStore } from '@a2a-js/sdk/server';
import { agentCardHandler, jsonRpcHandler, UserBuilder } from '@a2a-js/sdk/server/express';
import express from 'express';

async function execute({ taskId, contextId }, bus) {
  bus.publish(AgentEvent.task(Task.fromJSON({ id: taskId, contextId, status: { state: 'TASK_STATE_WORKING' } })));
  const response = await fetch('http://llm/v1/chat/completions', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ model: 'gpt-5', messages: [{ role: 'user', content: 'Say hello.' }] }),
  });
  const { choices, error } = await response.json();
  const status = {
    state: error ? 'TASK_STATE_FAILED' : 'TASK_STATE_COMPLETED',
    message: { messageId: crypto.randomUUID(), role: 'ROLE_AGENT', parts: [{ text: error?.message ?? choices[0].message.content }] },
  };
  bus.publish(AgentEvent.statusUpdate(TaskStatusUpdateEvent.fromJSON({ taskId, contextId, status })));
  bus.finished();
}

const card = AgentCard.fromJSON({
  name: 'greeter',
  version: '1',
  capabilities: { streaming: true },
  supportedInterfaces: [{ url: 'http://greeter/', protocolBinding: 'JSONRPC', protocolVersion: '1.0' }],
});
const requestHandler = new DefaultRequestHandler(card, new InMemoryTaskStore(), { execute });

express()
  .use('/.well-known/agent-card.json', agentCardHandler({ agentCardProvider: requestHandler }))
  .use(jsonRpcHandler({ requestHandler, userBuilder: UserBuilder.noAuthentication }))
  .listen(9000, '127.0.0.1');
