package cli

import "fmt"

// Exit codes of all commands.
const (
	ExitOK       = 0
	ExitFailed   = 1
	ExitUsage    = 2
	ExitProblems = 3
	ExitCritical = 4
)

// exitCodes returns the meaning of each code, for the help and the manual.
func exitCodes() []string {
	return []string{
		ExitOK:       "success",
		ExitFailed:   "the command failed, or its output could not be written",
		ExitUsage:    "invalid flags or configuration, or a missing --yes",
		ExitProblems: "the command ran, and found problems, warnings or differences",
		ExitCritical: "'cairn status --check': critical problems, or the node is not ready",
	}
}

func exitCodeHelp() string {
	text := "\n\nExit codes:\n"
	for code, meaning := range exitCodes() {
		text += fmt.Sprintf("\n  %d  %s", code, meaning)
	}
	return text
}
