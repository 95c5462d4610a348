#!/bin/sh
# chat.sh MODEL TOPIC - sends a system prompt of about 1,000 tokens, which differs for each topic, and
# prints how many of them the server had in its cache. It needs curl 7.82 or later.
rules=$(yes "You are an expert on $2. Answer in one short sentence." | head -n 80 | tr '\n' ' ')
curl -sS -x http://127.0.0.1:4140 http://llm/v1/chat/completions --json '{"model": "'"$1"'", "max_tokens": 8,
  "messages": [{"role": "system", "content": "'"$rules"'"}, {"role": "user", "content": "Hello"}]}' |
    grep -o '"cached_tokens":[0-9]*\|"message":"[^"]*"'
