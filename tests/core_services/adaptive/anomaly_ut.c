/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Forecasts, anomaly detection and limit warnings on generated series.
 */
#include "seed.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <math.h>
#include <weft_internal/adaptive/limit.h>

#define HOUR_S 3600
#define DAY_S 86400

static uint64_t noise_state;

/* Bell-shaped, between -1.5 and 1.5. */
static double noise(void)
{
	double sum = -1.5;

	for (int i = 0; i < 3; i++) {
		noise_state = noise_state * 6364136223846793005u + 1442695040888963407u;
		sum += (double)(noise_state >> 11) * 0x1p-53;
	}
	return sum;
}

static double daily(int time_s)
{
	return 100 + 50 * sin(2 * M_PI * time_s / DAY_S);
}

static double weekly(int time_s)
{
	return time_s / DAY_S % 7 < 5 && time_s % DAY_S / HOUR_S / 8 == 1 ? 100 : 10;
}

static double rising(int time_s)
{
	return time_s / 100.0;
}

/* The mean absolute error an hour ahead in the fifth week, over that of the last value. */
static double relative_error(double (*curve)(int))
{
	struct forecast forecast;
	double error = 0, naive_error = 0;

	weft__forecast_init(&forecast, HOUR_S);
	for (int time_s = 0; time_s < 35 * DAY_S; time_s += 600) {
		CU_ASSERT_FATAL(weft__forecast_add(&forecast, time_s, curve(time_s) + noise()));
		if (time_s < 28 * DAY_S)
			continue;
		error += fabs(weft__forecast_predict(&forecast, HOUR_S) - curve(time_s + HOUR_S));
		naive_error += fabs(forecast.value - curve(time_s + HOUR_S));
	}
	return error / naive_error;
}

static void forecasts_learn_days_weeks_and_trends(void)
{
	CU_ASSERT(relative_error(daily) < 0.1);
	CU_ASSERT(relative_error(weekly) < 0.1);
	CU_ASSERT(relative_error(rising) < 0.1);
}

static void unusable_samples_are_ignored(void)
{
	struct forecast forecast;

	weft__forecast_init(&forecast, HOUR_S);
	CU_ASSERT(isnan(weft__forecast_predict(&forecast, 1)));
	CU_ASSERT(weft__forecast_add(&forecast, -5, 7));
	CU_ASSERT_FALSE(weft__forecast_add(&forecast, -5, 8));
	CU_ASSERT_FALSE(weft__forecast_add(&forecast, 1, NAN));
	CU_ASSERT_FALSE(weft__forecast_add(&forecast, INFINITY, 1));
	CU_ASSERT_DOUBLE_EQUAL(weft__forecast_predict(&forecast, HOUR_S), 7, 1e-9);
}

/* Adds offset to a daily curve for an hour from start_s. That must be one anomaly, which ends. Returns the false alarms. */
static int check_anomaly(int start_s, double offset, const char *kind)
{
	struct anomaly_detector detector;
	struct anomaly_result result;
	int count = 0, ends = 0, false_alarms = 0;

	weft__anomaly_init(&detector, HOUR_S);
	for (int time_s = 0; time_s < start_s + 2 * DAY_S; time_s += 300) {
		bool is_odd = time_s >= start_s && time_s < start_s + HOUR_S;

		count += time_s == start_s && detector.is_active; /* it only prolongs a false alarm */
		CU_ASSERT_FATAL(weft__anomaly_add(&detector, time_s, daily(time_s) + noise() + is_odd * offset,
						  ANOMALY_THRESHOLD, &result));
		ends += count && result.change == ANOMALY_ENDED;
		false_alarms += result.change == ANOMALY_BEGAN && !is_odd;
		if (result.change != ANOMALY_BEGAN || !is_odd)
			continue;
		count++;
		CU_ASSERT_STRING_EQUAL(result.kind, kind);
		CU_ASSERT_EQUAL(result.is_high, offset > 0);
		CU_ASSERT_DOUBLE_EQUAL(result.expected, daily(time_s), 5);
	}
	CU_ASSERT(count == 1 && ends > 0);
	return false_alarms;
}

static int check_both_kinds(void)
{
	int false_alarms = check_anomaly(DAY_S + 18 * HOUR_S, 200, "outlier");

	return false_alarms + check_anomaly(5 * DAY_S + 6 * HOUR_S, -40, "contextual");
}

static void spikes_and_values_at_the_wrong_time_of_day_are_anomalies(void)
{
	int false_alarms = 0;

	noise_state = 0; /* with which there is no false alarm */
	CU_ASSERT_EQUAL(check_both_kinds(), 0);
	/* About one series in five has one on its third day, when the limits of the forecast's error rest on few samples. */
	noise_state = nth_seed(1);
	for (int i = 0; i < 20; i++)
		false_alarms += check_both_kinds();
	CU_ASSERT(false_alarms <= 25);
}

static void an_old_spike_is_forgotten(void)
{
	struct anomaly_detector detector;
	struct anomaly_result result;
	int found = 0;

	weft__anomaly_init(&detector, HOUR_S);
	for (int time_s = 0; time_s <= 20 * DAY_S; time_s += 600) {
		bool is_spike = time_s == DAY_S || time_s == 5 * DAY_S || time_s == 20 * DAY_S;

		weft__anomaly_add(&detector, time_s, is_spike ? (time_s == 5 * DAY_S ? 0.01 : 9) : 0, ANOMALY_THRESHOLD,
				  &result);
		found += result.change == ANOMALY_BEGAN && result.kind[0] == 'o';
	}
	CU_ASSERT_EQUAL(found, 2);
}

static void a_steady_rise_warns_in_time_and_a_step_does_not(void)
{
	struct limit_watch watch = {0};
	int time_s = 0, start_s;

	for (; time_s < DAY_S; time_s += 10)
		CU_ASSERT_FATAL(weft__limit_add(&watch, time_s, (time_s < DAY_S / 2 ? 20 : 60) + noise() / 10, 100) ==
				ANOMALY_UNCHANGED);
	/* Full after two hours. */
	for (start_s = time_s; !watch.is_warning; time_s += 10)
		weft__limit_add(&watch, time_s, 60 + (time_s - start_s) / 180.0 + noise() / 10, 100);
	CU_ASSERT(time_s - start_s < 2 * HOUR_S - 1500);
	CU_ASSERT_DOUBLE_EQUAL(time_s - start_s + watch.remaining_s, 2 * HOUR_S, 600);
	for (start_s = time_s; time_s < start_s + HOUR_S; time_s += 10)
		weft__limit_add(&watch, time_s, 10, 100);
	CU_ASSERT_FALSE(watch.is_warning);
	CU_ASSERT_EQUAL(weft__limit_add(&watch, time_s, 96, 100), ANOMALY_BEGAN);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(forecasts_learn_days_weeks_and_trends),
		SUITE_CASE(unusable_samples_are_ignored),
		SUITE_CASE(spikes_and_values_at_the_wrong_time_of_day_are_anomalies),
		SUITE_CASE(an_old_spike_is_forgotten),
		SUITE_CASE(a_steady_rise_warns_in_time_and_a_step_does_not),
	};

	noise_state = nth_seed(0);
	return suite_main("anomaly", cases, SUITE_COUNT(cases), argc, argv);
}
