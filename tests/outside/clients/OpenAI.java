import com.openai.client.okhttp.OpenAIOkHttpClient;
import com.openai.errors.OpenAIServiceException;
import com.openai.models.chat.completions.ChatCompletionCreateParams;
import com.openai.models.responses.ResponseCreateParams;

class OpenAI {
    public static void main(String[] args) {
        var client = OpenAIOkHttpClient.fromEnv();

        try {
            var response = client.responses().create(ResponseCreateParams.builder().model("gpt-5").input("Say hello.").build());
            System.out.println(response.output().get(0).asMessage().content().get(0).asOutputText().text());
        } catch (OpenAIServiceException e) {
            System.out.println(e);
        }

        var chat = ChatCompletionCreateParams.builder().model("gpt-5").addUserMessage("Say hello.").build();
        try (var chunks = client.chat().completions().createStreaming(chat)) {
            chunks.stream().forEach(chunk -> chunk.choices().get(0).delta().content().ifPresent(System.out::println));
        } catch (OpenAIServiceException e) {
            System.out.println(e);
        }
        client.close();
    }
}
