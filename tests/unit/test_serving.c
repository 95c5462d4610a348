/* test_serving.c - the list of an instance's models. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/limits/inference.h>
#include <gossamer/limits/requests.h>
#include <gossamer/serving.h>

static void
a_model_is_found(void **state)
{
    static const struct {
        const char *models, *name;
        bool has;
    } rows[] = {
        { "a,qwen3,b", "qwen3", true },    { "qwen3", "qwen", false },
        { "qwen3", "Qwen3", true },        { "qwen3", "qwen3:latest", true },
        { "qwen3:latest", "qwen3", true }, { "qwen3:8b", "qwen3", false },
        { "qwen3", "models/qwen3", true }, { "models/qwen3", "qwen3:latest", true },
        { "a,llama-*", "llama-8b", true }, { "llama-*", "llama", false },
        { "llama-8b", "llama-*", false },  { "a,b", "a,b", false },
        { MODELS_NONE, "a", false },       { MODELS_NONE, "", false },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        if (serving_has_model(rows[i].models, gs_slice_str(rows[i].name)) != rows[i].has)
            fail_msg("%s in %s", rows[i].name, rows[i].models);
    }
}

static void
invalid_names_are_refused(void **state)
{
    static const char *const invalid[] = { "a b", "a,b\"", "a\\", "a\n", "caf\xc3\xa9" };

    (void)state;
    assert_int_equal(serving_check_models(GS_SLICE("org/a-1.5:8b,b*"), NULL), GS_E_OK);
    assert_int_equal(serving_check_models(GS_SLICE(MODELS_NONE), NULL), GS_E_OK);
    for (size_t i = 0; i < GS_COUNT(invalid); i++)
        assert_int_equal(serving_check_models(gs_slice_str(invalid[i]), NULL), GS_E_INVALID);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_model_is_found),
        cmocka_unit_test(invalid_names_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
