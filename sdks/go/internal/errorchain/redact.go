package errorchain

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
)

const (
	redacted = "REDACTED"
	// A key needs a qualifier, because most keys are identifiers, such as an idempotency key.
	secretNames = `token|jwt|secret|password|passwd|passphrase|pwd|credentials?|authorization|cookies?|signature|` +
		`(?:api|app|application|access|account|auth|client|encryption|functions|license|master|private|secret|signing|subscription)[-_]?key`
)

var (
	secretName  = regexp.MustCompile(`(?i)` + secretNames)
	secretField = regexp.MustCompile(`(?i)(` + secretNames + `|auth|dsn|conn(ection)?[-_]?str(ing)?)([-_]?header)?$`)
	headerField = regexp.MustCompile(`(?i)headers?$`)
	// The first group of these patterns precedes a secret.
	userInfo     = regexp.MustCompile(`(://)[^/?\s"]+@`)
	secretValues = []*regexp.Regexp{
		regexp.MustCompile(`(?i)((?:` + secretNames + `|[?&](?:key|sig|auth|appid))=)[^\s&;"]+`),
		regexp.MustCompile(`(?i)((?:` + secretNames + `)"\s*:\s*")(?:\\.|[^"\\])+`),
		// A short word is not a token, as in "Bearer token expired".
		regexp.MustCompile(`(\bBearer )(?:[\w.~+/-]{20}|[\w.~+/-]*\d)[^\s&;"]*`),
	}
)

// RedactMessage removes the credentials of a request, which a url.Error in err has added to the message.
func RedactMessage(message string, err error) string {
	if hasRequest(err) {
		return redactText(message)
	}
	return message
}

// hasRequest avoids errors.As, which would construct a stored error.
func hasRequest(err error) (found bool) {
	defer func() { _ = recover() }() // Unwrap of a nil pointer
	_, found = err.(*url.Error)
	return found || slices.ContainsFunc(unwrap(err), hasRequest)
}

func redactText(text string) string {
	for _, pattern := range secretValues {
		text = pattern.ReplaceAllString(text, "${1}"+redacted)
	}
	return userInfo.ReplaceAllString(text, "${1}"+redacted+"@")
}

func isCredential(name string, value any) bool {
	// Headers in a list or a text have no common layout, so one credential makes all of them secret.
	_, isMap := value.(map[string]any)
	return secretField.MatchString(name) || !isMap && headerField.MatchString(name) && secretName.MatchString(fmt.Sprint(value))
}

// redactField replaces the credentials in the JSON of a field, at any depth.
func redactField(name string, data []byte) ([]byte, error) {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	changed, err := json.Marshal(redactValue(value, isCredential(name, value)))
	if err == nil && !isRedacted(changed) {
		return data, nil // a json.RawMessage keeps the order of its keys
	}
	return changed, err
}

func isRedacted(data []byte) bool { return bytes.Contains(data, []byte(redacted)) }

func redactValue(value any, isSecret bool) any {
	switch value := value.(type) {
	case string:
		if isSecret && value != "" {
			return redacted
		}
		return redactText(value)
	case []any:
		for i, element := range value {
			value[i] = redactValue(element, isSecret)
		}
	case map[string]any:
		for name, field := range value {
			if query, isText := field.(string); isText && name == "RawQuery" { // of a url.URL
				field = redactText("?" + query)[1:]
			}
			value[name] = redactValue(field, isSecret || isCredential(name, field))
		}
	}
	return value
}
