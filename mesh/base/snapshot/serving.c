/* serving.c - validates and searches the list of an instance's models (serving.h). */
#include <gossamer/serving.h>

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
bare_name(struct gs_slice name)
{
    const struct gs_slice folder = GS_SLICE("models/"), tag = GS_SLICE(":latest");

    if (gs_slice_starts(name, folder))
        name = gs_slice_from(name, folder.len);
    return gs_slice_ends(name, tag) ? gs_slice_head(name, name.len - tag.len) : name;
}

bool
serving_has_model(const char *models, struct gs_slice name)
{
    struct gs_slice rest = gs_slice_str(models), listed;

    while (serving_next_model(&rest, &listed)) {
        if (gs_slice_matches(name, listed) ||
            gs_slice_eq_nocase(bare_name(name), bare_name(listed)))
            return true;
    }
    return false;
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
