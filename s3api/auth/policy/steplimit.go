package policy

// stepsMax limits the work of one decision to some milliseconds. Matching can take the product of the lengths of a
// pattern and a text, and one party can choose both. The limit is enough to search 2 KiB for 1000 patterns.
const stepsMax = 4_000_000

// tooMuchWork takes the place of a statement's name in the verdict.
const tooMuchWork = "the limit of 4000000 steps for evaluating policies (shorten the headers, or use fewer wildcards and variables)"

// stepCounter counts the steps of a decision: about one for each byte that is compared. Once it is exhausted, nothing
// matches, not even a Deny, so the request must be denied.
type stepCounter struct{ steps int }

// spend counts n steps, and reports whether they are within the limit.
func (w *stepCounter) spend(n int) bool {
	w.steps += n
	return !w.exhausted()
}

func (w *stepCounter) exhausted() bool { return w.steps > stepsMax }
