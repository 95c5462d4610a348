/* test_serving.c - the list of an instance's models, and how it is read from GET /v1/models. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/limits/inference.h>
#include <gossamer/limits/requests.h>
#include <gossamer/serving.h>

#include "mesh/node/instances/served.h"

static void
a_model_is_found(void **state)
{
    static const struct {
        const char *models, *name;
        bool has;
    } rows[] = {
        { "a,qwen3,b", "qwen3", true },
        { "qwen3", "qwen", false },
        { "qwen3", "Qwen3", true },
        { "qwen3", "qwen3:LATEST", true },
        { "Qwen*", "models/qWEN3", true },
        { "qwen3:*", "qwen3", true },
        { "qwen3:*b", "qwen3", false },
        { "*-8b", "a-8b:latest", true },
        { "big", "Library/big", true },
        { "big", "registry.ollama.ai/library/big:latest", true },
        { "*-big:latest", "x-big", true },
        { "qwen*:latest", "qwen3:235b", false },
        { "big", "https://registry.ollama.ai/library/big", true },
        { "big", "a/b://registry.ollama.ai/library/big", true },
        { "big", "small:///library/big", true },
        { "small*", "small://hf.co/a/big", false },
        { "hf.co/*", "https://hf.co/a/big", true },
        { "library/*", "library/://hf.co/a/big", false },
        { "s3://*", "s3://a/b", true },
        { "gpt://a/*", "gpt://a/b", true },
        { "*", "gpt://a/b", true },
        { "emb://a/*", "emb:x://a/b", false },
        { "emb://a/*", "gpt://a/b", false },
        { "https://hf.co/*", "x://hf.co/a/big", true },
        { "team/big", "registry.ollama.ai/team/big", true },
        { "big", "https://other.example/library/big", false },
        { "library/*", "gpt", false },
        { "*:latest", "gpt", false },
        { "models/*", "gpt", false },
        { "qwen3", "qwen3:latest", true },
        { "qwen3:latest", "qwen3", true },
        { "qwen3:8b", "qwen3", false },
        { "qwen3", "models/qwen3", true },
        { "models/qwen3", "qwen3:latest", true },
        { "a,llama-*", "llama-8b", true },
        { "llama-*", "llama", false },
        { "llama-8b", "llama-*", false },
        { "a,b", "a,b", false },
        { MODELS_NONE, "a", false },
        { MODELS_NONE, "", false },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        if (serving_has_model(rows[i].models, gs_slice_str(rows[i].name)) != rows[i].has)
            fail_msg("%s in %s", rows[i].name, rows[i].models);
    }
}

/* Appends `count` different names of `len` digits, each between `before` and `after`. */
static void
put_names(struct gs_buf *out, int count, int len, const char *before, const char *after)
{
    for (int i = 0; i < count; i++)
        (void)gs_buf_printf(out, "%s%s%0*d%s", i > 0 ? "," : "", before, len, i, after);
}

static void
invalid_names_are_refused(void **state)
{
    static const char *const invalid[] = { "a b", "a,b\"", "a\\", "a\n", "caf\xc3\xa9", "a,,b" };
    char stars[SERVED_STARS_MAX + 1];

    (void)state;
    memset(stars, '*', sizeof(stars));
    assert_int_equal(serving_check_models(gs_slice(stars, SERVED_STARS_MAX), NULL), GS_E_OK);
    assert_int_equal(serving_check_models(gs_slice(stars, sizeof(stars)), NULL), GS_E_INVALID);
    assert_int_equal(serving_check_models(GS_SLICE("org/a-1.5:8b,b*"), NULL), GS_E_OK);
    assert_int_equal(serving_check_models(GS_SLICE(MODELS_NONE), NULL), GS_E_OK);
    for (size_t i = 0; i < GS_COUNT(invalid); i++)
        assert_int_equal(serving_check_models(gs_slice_str(invalid[i]), NULL), GS_E_INVALID);
}

/* A declared list that is too long is refused. Of one that was read, a valid part is kept. */
static void
lists_have_limits(void **state)
{
    static const struct {
        int count, len;
        bool fits;
    } rows[] = { { MODEL_NAMES_MAX, 2, true },
                 { MODEL_NAMES_MAX + 1, 2, false },
                 { 1, MODEL_NAME_MAX, true },
                 { 1, MODEL_NAME_MAX + 1, false },
                 { 31, 127, true },
                 { 32, 128, false } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_buf list = { .max = 65536 }, json = list;
        struct gs_buf read = { .max = SERVED_MODELS_BYTES_MAX + 1 };

        put_names(&list, rows[i].count, rows[i].len, "", "");
        assert_int_equal(serving_check_models(gs_buf_slice(&list), NULL) == GS_E_OK, rows[i].fits);
        (void)gs_buf_put_str(&json, "{\"data\":[");
        put_names(&json, rows[i].count, rows[i].len, "{\"id\":\"", "\"}");
        (void)gs_buf_put_str(&json, "]}");
        assert_int_equal(served_parse(gs_buf_slice(&json), &read),
                         rows[i].fits ? GS_E_OK : GS_E_LIMIT);
        assert_int_equal(gs_slice_eq(gs_buf_slice(&read), gs_buf_slice(&list)), rows[i].fits);
        assert_int_equal(serving_check_models(gs_buf_slice(&read), NULL), GS_E_OK);
        gs_buf_fini(&list);
        gs_buf_fini(&json);
        gs_buf_fini(&read);
    }
}

static void
responses_are_read(void **state)
{
    static const struct {
        const char *json, *models; /* with ' for each quote */
        gs_err result;
    } rows[] = {
        { "{'object':'list','data':[{'id':'a'},{'id':'b:8b'}]}", "a,b:8b" },
        { "{'data':[{'id':'a','aliases':['b','a']},{'id':'b:latest'}]}", "a,b" },
        { "{'data':[1,{},{'id':null},{'id':[]},{'id':'a','aliases':'b'}]}", "a" },
        { "{'data':[]}", MODELS_NONE },
        { "{'data':null}", MODELS_NONE },
        { "{'data':[{'id':'*'},{'id':'a,b'},{'id':'a b'},{'id':'c'}]}", "c," MODELS_MORE,
          GS_E_LIMIT },
        { "{'data':[{'id':'auto'}]}", "auto," },
        { "{'data':{}}", "", GS_E_MALFORMED },
        { "{'models':[]}", "", GS_E_MALFORMED },
        { "{'data':[{'id':'a'}", "", GS_E_MALFORMED },
        { "[]", "", GS_E_MALFORMED },
        { "<html>", "", GS_E_MALFORMED },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_buf models = { .max = SERVED_MODELS_BYTES_MAX + 1 };
        char json[128] = "";

        for (size_t k = 0; rows[i].json[k]; k++)
            json[k] = rows[i].json[k] == '\'' ? '"' : rows[i].json[k];
        assert_int_equal(served_parse(gs_slice_str(json), &models), rows[i].result);
        assert_string_equal(gs_buf_cstr(&models), rows[i].models);
        gs_buf_fini(&models);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_model_is_found),
        cmocka_unit_test(invalid_names_are_refused),
        cmocka_unit_test(lists_have_limits),
        cmocka_unit_test(responses_are_read),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
