package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"cairn/s3api/rules/limit"
)

// registerRateLimits creates the counters of rate limits. They name no subject, because metrics need no credentials.
func (m *Metrics) registerRateLimits() {
	labels := []string{"scope", "limit"}
	m.rateRejected = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "cairn_rate_limit_rejections_total", Help: "Requests that a rate limit has rejected with 503 SlowDown."}, labels)
	m.rateDelayed = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "cairn_rate_limit_delay_seconds_total", Help: "Time that requests have waited for a rate limit."}, labels)
	m.registry.MustRegister(m.rateRejected, m.rateDelayed)
}

// RateLimitRejected implements ratelimit.Metrics.
func (m *Metrics) RateLimitRejected(k limit.Key) {
	m.rateRejected.WithLabelValues(string(k.Scope), string(k.Kind)).Inc()
}

// RateLimitDelayed implements ratelimit.Metrics.
func (m *Metrics) RateLimitDelayed(k limit.Key, d time.Duration) {
	m.rateDelayed.WithLabelValues(string(k.Scope), string(k.Kind)).Add(d.Seconds())
}
