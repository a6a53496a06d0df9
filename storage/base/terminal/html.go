package terminal

import "html"

// HTML returns a text for the pages that the server renders: those of share links, and the errors of websites. Like
// visible in the console's dom.js, it shows invisible characters by their code.
func HTML(text string) string { return html.EscapeString(Escape(text)) }
