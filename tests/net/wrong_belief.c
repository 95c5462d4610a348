/* wrong_belief.c - turns the program into one with a bug, for test_failures.py. The linker puts
 * this function before the real one (--wrap). A body that begins with BREAK makes its connection
 * believe that the body has ended. One that begins with MORE is written twice, and one that begins
 * with LESS loses its last byte. */
#include "proxy/http/body_writer.h"

void __real_body_writer_data(struct body_writer *w, struct stream *s, struct gs_slice bytes);
void __wrap_body_writer_data(struct body_writer *w, struct stream *s, struct gs_slice bytes);

void
__wrap_body_writer_data(struct body_writer *w, struct stream *s, struct gs_slice bytes)
{
    w->ended = w->ended || gs_slice_starts(bytes, GS_SLICE("BREAK"));
    if (gs_slice_starts(bytes, GS_SLICE("MORE")))
        __real_body_writer_data(w, s, bytes);
    bytes.len -= gs_slice_starts(bytes, GS_SLICE("LESS"));
    __real_body_writer_data(w, s, bytes);
}
