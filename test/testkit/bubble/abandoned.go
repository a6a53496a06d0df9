package bubble

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
)

// leftGoroutines reports whether a panic of synctest.Test says that the test has ended, but not all of its goroutines.
func leftGoroutines(panicked error) bool {
	return strings.Contains(panicked.Error(), "main bubble goroutine has exited but blocked goroutines remain")
}

// currentBubble returns the name that stack traces use for the bubble of the calling goroutine.
func currentBubble() string {
	header := make([]byte, 128)
	return string(regexp.MustCompile(`synctest bubble \d+`).Find(header[:runtime.Stack(header, false)]))
}

// hasAbandonedPebble reports whether cairn has blocked a goroutine of a Pebble in the bubble. It does that on purpose,
// and forever, if the drive fails during a change, because Pebble cannot handle the error.
func hasAbandonedPebble(bubble string) bool {
	const header = `\[select \(no cases\)[^\]]*, %s[\], ].*\n.*/(storage/drive|cluster/raft/raftlog)\.`
	return regexp.MustCompile(fmt.Sprintf(header, bubble)).MatchString(allStacks())
}

// hasOnlyPebble reports whether Pebble has started all goroutines of the bubble.
func hasOnlyPebble(stacks, bubble string) bool {
	inBubble := regexp.MustCompile(bubble + `\b`)
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		if inBubble.MatchString(stack) && !strings.Contains(stack, "\ncreated by github.com/cockroachdb/pebble/") {
			return false
		}
	}
	return true
}

func allStacks() string {
	for size := 1 << 20; ; size *= 2 {
		stacks := make([]byte, size)
		if n := runtime.Stack(stacks, true); n < size {
			return string(stacks[:n])
		}
	}
}
