gemini -p 'Say hello.'
