package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/responses"
)

// The text of this SDK's errors has only the status, so a program must ask for the server's message.
func show(err error) {
	fmt.Println(err)
	if reply, ok := errors.AsType[*openai.Error](err); ok {
		fmt.Println(reply.Message)
	}
}

func main() {
	ctx, client := context.Background(), openai.NewClient()

	response, err := client.Responses.New(ctx, responses.ResponseNewParams{
		Model: "gpt-5",
		Input: responses.ResponseNewParamsInputUnion{OfString: openai.String("Say hello.")},
	})
	if err != nil {
		show(err)
	} else {
		fmt.Println(response.OutputText())
	}

	stream := client.Chat.Completions.NewStreaming(ctx, openai.ChatCompletionNewParams{
		Model:    "gpt-5",
		Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("Say hello.")},
	})
	for stream.Next() {
		fmt.Println(stream.Current().Choices[0].Delta.Content)
	}
	if stream.Err() != nil {
		show(stream.Err())
	}
}
