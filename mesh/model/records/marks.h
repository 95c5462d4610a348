/* marks.h - names the annotation that shows where an object has come from. */
#pragma once

/* The annotation of a route or Rollout that a command has made up, such as `gossamer split`. No
 * file has that object, so a later command may replace it without being undone by `apply`. */
#define SET_GENERATED "gossamer.dev/generated"
