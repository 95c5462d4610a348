/* scores.h - weighs the evidence that a canary's scores are lower than the stable version's. A
 * score is any number from 0 to 1. The functions are pure.
 *
 * The versions are compared within each step of the rollout, and the differences are then added up.
 * Otherwise a time of hard questions would count against the version that had the larger share
 * then.
 *
 * If the versions are equally good, it is chance which of a step's scores belong to the canary. The
 * sum of the differences, D, then has a mean of 0, and a variance V that follows from the scores of
 * both versions together. For any b > 0, exp(b * D - V * (e^b - 1 - b)) is then expected to stay at
 * or below 1. Unlike a normal approximation, that also holds for a few scores, and if low scores
 * are rare. The *evidence* is the average of this term over several b. Because V is estimated, the
 * chance that the evidence ever reaches 1/alpha is only approximately bounded by alpha, however
 * often we look. tests/unit/test_judge.c measures it.
 *
 * Source: Howard, Ramdas, McAuliffe and Sekhon, "Time-uniform Chernoff bounds via nonnegative
 * supermartingales" (2020), the bound of Bennett. */
#pragma once

/* A mean that is lower by less than this does not matter. With enough requests, even the smallest
 * difference would otherwise roll a version back. */
#define SCORE_MATTERS 0.01

struct scores { /* of one version in one step */
    double count, sum, squares;
};

struct score_gap { /* D and V; initially zero */
    double difference, variance;
};

/* Adds a step. It is ignored unless both versions have a score. */
void scores_add_step(struct score_gap *g, struct scores stable, struct scores canary);
double scores_evidence(const struct score_gap *g);
