package apply

import "strings"

// onlyDocument returns the one document of a file that has content, without markers and directives, and with its line
// numbers unchanged. The library must not see markers: it drops everything after an empty document. In YAML, a marker
// is one wherever it begins a line, so finding them needs no parser.
func onlyDocument(text string) (string, *problem) {
	var out strings.Builder
	number, begun, ended := 0, false, false
	for line := range strings.Lines(text) {
		number++
		if isDocumentMarker(line) {
			line, ended = "   "+line[3:], begun
		}
		content := strings.TrimLeft(line, " \t\n")
		switch isEmpty := content == "" || content[0] == '#'; {
		case ended && !isEmpty:
			return "", &problem{number, "a second document begins here: remove the lines with --- or ... above it, or use two files"}
		case ended:
		case !begun && (isEmpty || strings.HasPrefix(line, "%YAML ") || strings.HasPrefix(line, "%TAG ")):
			out.WriteByte('\n')
		default:
			begun = true
			out.WriteString(line)
		}
	}
	return out.String(), nil
}

func isDocumentMarker(line string) bool {
	return (strings.HasPrefix(line, "---") || strings.HasPrefix(line, "...")) && (len(line) == 3 || strings.Contains(" \t\n", line[3:4]))
}
