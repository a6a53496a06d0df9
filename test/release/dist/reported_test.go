//go:build dist

package dist

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/server/status/conditions"
)

// report is what a store says about itself at one moment, in all the ways in which it can be asked.
type report struct {
	from    string // the server that has told the conditions
	all     []status.Condition
	samples []sample          // of all servers that answer, as Prometheus gets them
	unready map[string]string // servers that are running, but serve no requests, and why
	waiting map[string]string // servers that serve, but fail /health/ready so that no other one is stopped, and why
}

// report asks all servers.
func (y *years) report() (*report, error) {
	r := &report{unready: map[string]string{}, waiting: map[string]string{}}
	var last error
	for _, s := range y.all {
		code, text, err := y.get(s, "/metrics")
		if err != nil {
			last = err
			continue
		}
		if code == http.StatusOK {
			r.samples = append(r.samples, samplesIn(string(text))...)
		}
		var now status.Status
		code, err = y.ask(s, "/v1/status", &now)
		serves := err == nil && code == http.StatusOK && now.Ready
		if r.from == "" && serves {
			r.from, r.all = s.name, now.Conditions
		}
		code, text, err = y.get(s, "/health/ready")
		switch {
		case err != nil || code == http.StatusOK:
		case serves:
			r.waiting[s.name] = string(text)
		default:
			r.unready[s.name] = string(text)
		}
	}
	if r.from == "" {
		return nil, fmt.Errorf("no server is ready: %v, %w", r.unready, last)
	}
	return r, nil
}

// missing returns the ids of conditions that are not reported.
func (r *report) missing(ids []string) (missing []string) {
	for _, id := range ids {
		if !slices.ContainsFunc(r.all, func(c status.Condition) bool { return c.ID() == id }) {
			missing = append(missing, id)
		}
	}
	return missing
}

// differs says where status, metrics, the rules for Prometheus and readiness contradict the table of conditions; "":
// nowhere.
func (r *report) differs() string {
	ends := func(name string) bool { // the row's condition makes some node fail its readiness check
		return slices.ContainsFunc(r.all, func(c status.Condition) bool { return c.Name == name })
	}
	explained := false
	for _, row := range conditions.Table() {
		if !row.Seen() {
			continue
		}
		for _, c := range r.all {
			if c.Name == row.Name && !slices.ContainsFunc(r.samples, func(s sample) bool {
				return s.name == "cairn_condition" && s.labels["condition"] == c.Name && s.labels["subject"] == c.Subject && s.value == 1
			}) {
				return fmt.Sprintf("no server has the metric of %s", c.ID())
			}
		}
		want := ends(row.Name)
		if row.Unready && want {
			explained = true
			if len(r.unready) == 0 {
				return fmt.Sprintf("%s reports %s, but all servers are ready", r.from, row.Name)
			}
		}
		if row.Name == "not-ready" { // Prometheus asks the node itself, other conditions may say more
			want = len(r.unready) > 0
		}
		for _, rule := range row.Alerts() {
			fires, err := firing(rule.Expr, r.samples)
			if err != nil {
				return err.Error()
			}
			if fires != want {
				return fmt.Sprintf("the rule %s fires: %t, but %s reports the condition %s: %t", rule.Alert, fires, r.from, row.Name, want)
			}
		}
	}
	for name, why := range r.waiting {
		if !slices.ContainsFunc(r.all, func(c status.Condition) bool { return strings.HasPrefix(c.ID(), "drive-failing:"+name+":") }) {
			return fmt.Sprintf("no failing drive explains that %s serves, but is not ready: %s", name, why)
		}
	}
	if len(r.unready) > 0 && !explained {
		return fmt.Sprintf("no condition explains that these are not ready: %v", r.unready)
	}
	return ""
}

// within is how long the store may take to report a condition, or an alarm whose time in the table has passed.
const within = 10 * time.Second

// reported checks that the store reports the conditions of an event in all ways. The event has just ended.
func (y *years) reported(e *event, began time.Time) {
	y.t.Helper()
	ended := time.Now()
	y.until(e.what+": reported", within, func() string {
		r, err := y.report()
		if err != nil {
			return err.Error()
		}
		if missing := r.missing(e.told); len(missing) > 0 {
			return fmt.Sprintf("%s does not report %q but %+v", r.from, missing, r.all)
		}
		return r.differs()
	})
	y.note("  reported after %.1f s: %s", time.Since(ended).Seconds(), strings.Join(e.told, ", "))
	rows := conditions.ByName()
	for _, id := range e.told {
		name, _, _ := strings.Cut(id, ":")
		after := rows[name].After
		if after > time.Minute { // TestConditions waits that long, in simulated time
			if y.openAlarm(id) != nil {
				y.t.Errorf("%s: the alarm %s came before %s had passed", e.what, id, after)
			}
			continue
		}
		var alarm *status.Alarm
		y.until(e.what+": the alarm "+id, time.Until(ended.Add(after+within)), func() string {
			if alarm = y.openAlarm(id); alarm == nil {
				return fmt.Sprintf("the alarms are %+v", y.alarms())
			}
			return ""
		})
		if alarm.Since.After(ended.Add(after+within)) || !e.again && alarm.Since.Before(began.Add(after)) {
			y.t.Errorf("%s: the alarm %s came %s after the event, which took %s. The table says %s", e.what, id, alarm.Since.Sub(ended), ended.Sub(began), after)
		}
		y.note("  alarm after %.1f s (table: %s): %s", alarm.Since.Sub(ended).Seconds(), after, id)
		if !slices.Contains(y.expected, id) {
			y.expected = append(y.expected, id)
		}
	}
}

// alarms returns the open alarms and those that have ended.
func (y *years) alarms() []status.Alarm {
	for _, s := range y.all {
		var now status.Alarms
		if code, err := y.ask(s, "/v1/alarms", &now); err == nil && code == http.StatusOK {
			return now.Alarms
		}
	}
	return nil
}

// openAlarm returns the open alarm with an ID, or nil.
func (y *years) openAlarm(id string) *status.Alarm {
	for _, a := range y.alarms() {
		if a.ID == id && a.Ended == nil {
			return &a
		}
	}
	return nil
}

// sample is a value of a metric.
type sample struct {
	name   string
	labels map[string]string
	value  float64
}

var (
	sampleLine = regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? (\S+)$`)
	labelIn    = regexp.MustCompile(`(\w+)="((?:[^"\\]|\\.)*)"`)
	ruleExpr   = regexp.MustCompile(`^(?:(min|max) by \([\w, ]+\) \()?(\w+)(?:\{(\w+)(!?=)"([^"]*)"\})?\)? (==|>=|>|<) ([\d* ]+)$`)
)

func samplesIn(text string) (all []sample) {
	for _, m := range sampleLine.FindAllStringSubmatch(text, -1) {
		value, err := strconv.ParseFloat(m[3], 64)
		if err != nil {
			continue
		}
		s := sample{m[1], map[string]string{}, value}
		for _, l := range labelIn.FindAllStringSubmatch(m[2], -1) {
			s.labels[l[1]] = l[2]
		}
		all = append(all, s)
	}
	return all
}

// firing evaluates an expression of the rules for Prometheus as far as these go: a comparison of the least or the
// greatest value of each group, or several of them.
func firing(expr string, all []sample) (bool, error) {
	for part := range strings.SplitSeq(expr, " or ") {
		m := ruleExpr.FindStringSubmatch(part)
		if m == nil {
			return false, fmt.Errorf("this test cannot evaluate the rule %s", part)
		}
		limit := 1.0
		for factor := range strings.SplitSeq(m[7], "*") {
			f, err := strconv.ParseFloat(strings.TrimSpace(factor), 64)
			if err != nil {
				return false, err
			}
			limit *= f
		}
		groups := map[string]float64{}
		for i, s := range all {
			if s.name != m[2] || m[3] != "" && (s.labels[m[3]] == m[5]) != (m[4] == "=") {
				continue
			}
			group := strconv.Itoa(i)
			if m[1] != "" {
				group = ""
				for label := range strings.SplitSeq(part[strings.Index(part, "(")+1:strings.Index(part, ")")], ", ") {
					group += strconv.Quote(s.labels[label])
				}
			}
			if old, ok := groups[group]; !ok || (m[1] == "min") == (s.value < old) {
				groups[group] = s.value
			}
		}
		for _, v := range groups {
			if m[6] == "==" && v == limit || m[6] == ">=" && v >= limit || m[6] == ">" && v > limit || m[6] == "<" && v < limit {
				return true, nil
			}
		}
	}
	return false, nil
}
