package model

import (
	"slices"
	"strings"

	"cairn/server/status"
)

// checkSteps runs the plan of every command that a status offers. None may be refused while the offer stands.
func (s *site) checkSteps(st *status.Status) {
	for _, c := range st.Conditions {
		for _, step := range c.Steps {
			if s.world.excused(RefusedStep, "a node is away", s.cutOff || s.interrupted() || len(s.running()) < len(s.machines)) {
				return
			}
			s.world.count(RefusedStep)
			out, err := s.run(step[0]+" "+step[1], append(slices.Clone(step[2:]), "--plan")...)
			if err == nil && !strings.Contains(out, "IN THE WAY") && !strings.Contains(out, "BLOCKED BY") {
				continue
			}
			if now, failed := s.status(); failed == nil && now.Topology == st.Topology && now.Ready && offers(now, step) {
				s.world.refute(RefusedStep, "status of %s offers %q, which is refused: %v\n%s", s.name, step, err, out)
			}
		}
	}
}

func offers(st *status.Status, step status.Step) bool {
	return slices.ContainsFunc(st.Conditions, func(c status.Condition) bool {
		return slices.ContainsFunc(c.Steps, func(o status.Step) bool { return slices.Equal(o, step) })
	})
}
