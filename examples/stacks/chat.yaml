# /etc/gossamer/services.d/chat.yaml on each machine that runs the chat interface.
#
# Gradio keeps a conversation in one process, so apply sticky.yaml too. It is still lost when that instance stops.
services:
- name: chat
  instances: [{ address: 127.0.0.1:7860 }]
