package shardrpc

import "context"

// route contains the limits that the appends or the reads of a drive must pass.
type route struct {
	flow        *flow
	drive, node *gate
}

// gates returns the gates of a transfer, in order. Small transfers do not wait for the window.
func (r *route) gates(t *transfer) []*gate {
	all := []*gate{&r.flow.window, r.drive, r.node}
	if t.large() {
		return all
	}
	return all[1:]
}

// enter waits until a transfer of n bytes may be sent. Errors: see gate.enter.
func (r *route) enter(ctx context.Context, n int) (*transfer, error) {
	return r.admit(n, func(g *gate) error { return g.enter(ctx, int64(n)) })
}

// try is enter without waiting. Error: Busy.
func (r *route) try(n int) (*transfer, error) {
	return r.admit(n, func(g *gate) error {
		if !g.try(int64(n)) {
			return busy()
		}
		return nil
	})
}

func (r *route) admit(n int, pass func(*gate) error) (*transfer, error) {
	t := r.flow.begin(n)
	gates := r.gates(t)
	for i, g := range gates {
		if err := pass(g); err != nil {
			for _, passed := range gates[:i] {
				passed.leave(t.bytes)
			}
			t.end(false)
			return nil, err
		}
	}
	t.start()
	return t, nil
}

// leave ends a transfer that was admitted.
func (r *route) leave(t *transfer, result error) {
	t.end(result == nil)
	for _, g := range r.gates(t) {
		g.leave(t.bytes)
	}
}
