# /etc/gossamer/services.d/chat.yaml on each machine that runs the chat interface.
services:
- name: chat
  instances: [{ address: 127.0.0.1:7860 }]
