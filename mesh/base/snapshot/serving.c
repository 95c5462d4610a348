/* serving.c - validates and searches the list of an instance's models (serving.h). */
#include <gossamer/serving.h>

#include <stdio.h>

#include <gossamer/limits/inference.h>
#include <gossamer/limits/requests.h>
#include <gossamer/stats.h>

bool
serving_may_have_more(const struct serving *s)
{
    struct gs_slice list = gs_slice_str(s->models);

    return serving_is_unread(s) || gs_slice_eq(list, GS_SLICE(MODELS_MORE)) ||
           gs_slice_ends(list, GS_SLICE("," MODELS_MORE));
}

bool
serving_next_model(struct gs_slice *rest, struct gs_slice *name)
{
    while (gs_slice_cut(rest, ',', name)) {
        if (name->len > 0)
            return true;
    }
    return false;
}

static struct gs_slice
without_folder(struct gs_slice name)
{
    /* Gemini's folder, and the registry and the namespace that Ollama assumes. Ollama also ignores
     * everything up to "://", and takes an empty host after that for its own registry. */
    static const char *const folders[] = { "models/", "registry.ollama.ai/", "library/" };
    const char *end;

    if (gs_slice_find(name, '/') < 0)
        return name;
    if ((end = memmem(name.ptr, name.len, "://", 3))) {
        name = gs_slice_from(name, (size_t)(end + 3 - name.ptr));
        name = gs_slice_from(name, gs_slice_starts(name, GS_SLICE("/")));
    }
    for (size_t i = 0; i < GS_COUNT(folders); i++) {
        if (gs_slice_starts_nocase(name, gs_slice_str(folders[i])))
            name = gs_slice_from(name, strlen(folders[i]));
    }
    return name;
}

static struct gs_slice
bare_name(struct gs_slice name)
{
    const struct gs_slice tag = GS_SLICE(":latest");

    if (name.len > tag.len && gs_slice_eq_nocase(gs_slice_from(name, name.len - tag.len), tag))
        name.len -= tag.len;
    return without_folder(name);
}

bool
serving_is_same(struct gs_slice a, struct gs_slice b)
{
    return gs_slice_eq_nocase(bare_name(a), bare_name(b));
}

struct gs_slice
serving_model_id(struct gs_slice name, char *out)
{
    return gs_slice_lower(bare_name(name), out);
}

/* "qwen3:*" matches "qwen3", which is "qwen3:latest". But "*:latest" and "models/" with a star
 * match only what is written like that, or they would match the models of all providers. */
bool
serving_matches(struct gs_slice name, struct gs_slice pattern)
{
    char name_text[MODEL_NAME_MAX], pattern_text[MODEL_NAME_MAX + 2];
    struct gs_slice start = gs_slice_before(pattern, '*');

    if (start.len == pattern.len)
        return serving_is_same(name, pattern);
    if (name.len > sizeof(name_text) || pattern.len > sizeof(pattern_text) ||
        (start.len > 0 && without_folder(start).len == 0))
        return gs_slice_matches(name, pattern) &&
               gs_slice_contains(name, "://") == gs_slice_contains(pattern, "://");
    /* At some providers, the scheme is the kind of model, as with "emb://" and "gpt://". */
    if (gs_slice_contains(start, "://") && !gs_slice_starts_nocase(start, GS_SLICE("http")) &&
        !gs_slice_eq_nocase(gs_slice_before(name, '/'), gs_slice_before(start, '/')))
        return false;
    name = without_folder(name);
    /* Most patterns of a long list of prices end here. */
    if (!gs_slice_starts_nocase(name, without_folder(start)))
        return pattern.len == start.len + 1 && gs_slice_ends(start, GS_SLICE(":")) &&
               serving_is_same(name, gs_slice_head(start, start.len - 1));
    name = gs_slice_lower(name, name_text);
    pattern = gs_slice_lower(without_folder(pattern), pattern_text);
    if (gs_slice_matches(name, pattern))
        return true;
    if (gs_slice_find(name, ':') < 0 && bare_name(pattern).len > 1)
        pattern = bare_name(pattern);
    return gs_slice_matches(bare_name(name), pattern);
}

bool
serving_matches_part(struct gs_slice name, const char *before, struct gs_slice text,
                     const char *after)
{
    char pattern[MODEL_NAME_MAX + 3];

    (void)snprintf(pattern, sizeof(pattern), "%s%.*s%s", before, GS_SLICE_FMT(text), after);
    return gs_slice_find(text, '*') < 0 && serving_matches(name, gs_slice_str(pattern));
}

bool
serving_has_model(const char *models, struct gs_slice name)
{
    struct gs_slice rest = gs_slice_str(models), listed;

    while (serving_next_model(&rest, &listed)) {
        if (serving_matches(name, listed))
            return true;
    }
    return false;
}

uint32_t
serving_hash_model(struct gs_slice name)
{
    char id[MODEL_NAME_MAX + 1];

    name = serving_model_id(gs_slice_head(name, GS_MIN(name.len, MODEL_NAME_MAX)), id);
    return gs_crc32c(0, name.ptr, name.len) ?: 1;
}

bool
serving_is_model_name(struct gs_slice name)
{
    return name.len > 0 && name.len <= MODEL_NAME_MAX && stat_is_label(name) &&
           gs_slice_find(name, ',') < 0;
}

/* The limits also bound the work that another node's list causes here for each call. */
gs_err
serving_check_models(struct gs_slice models, struct gs_why *why)
{
    struct gs_slice rest = models, name;
    size_t stars = 0;

    if (models.len > SERVED_MODELS_BYTES_MAX)
        return gs_refuse(why, GS_E_INVALID, "the names of the models have more than %d bytes",
                         SERVED_MODELS_BYTES_MAX);
    for (size_t i = 0; i < models.len; i++)
        stars += models.ptr[i] == '*';
    if (stars > SERVED_STARS_MAX)
        return gs_refuse(why, GS_E_INVALID, "the names of the models have more than %d stars",
                         SERVED_STARS_MAX);
    if (gs_slice_contains(models, ",,"))
        return gs_refuse(why, GS_E_INVALID, "the name of a model is empty");
    for (size_t count = 1; serving_next_model(&rest, &name); count++) {
        if (count - gs_slice_eq(name, GS_SLICE(MODELS_MORE)) > MODEL_NAMES_MAX)
            return gs_refuse(why, GS_E_INVALID, "there are more than %d models", MODEL_NAMES_MAX);
        if (!serving_is_model_name(name))
            return gs_refuse(why, GS_E_INVALID,
                             "the name of a model must be 1 to %d characters of ASCII, without "
                             "blanks, commas, quotes and backslashes",
                             MODEL_NAME_MAX);
    }
    return GS_E_OK;
}
