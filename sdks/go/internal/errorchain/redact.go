package errorchain

import (
	"bytes"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

const (
	redacted    = "REDACTED"
	secretNames = `token|secret|password|passwd|passphrase|pwd|credentials?|authorization|signature|(?:api|access|account|private|secret)[-_]?key`
)

var (
	// transportField matches the fields in which client libraries keep credentials. Most of their errors have one, so its
	// loss gets no warning.
	transportField = regexp.MustCompile(`(?i)(headers?|trailers?|cookies?|request|^req|config|rawquery)$`)
	secretField    = regexp.MustCompile(`(?i)(` + secretNames + `|auth|dsn|conn(ection)?[-_]?str(ing)?)$`)
	// The first group of these patterns precedes a secret.
	requestQuery = regexp.MustCompile(`(\w "\w+://[^"?\s]*\?)(?:\\.|[^"\\])+`)
	userInfo     = regexp.MustCompile(`(://)[^/?\s"]+@`)
	secretValue  = regexp.MustCompile(`((?i:` + secretNames + `|[?&](?:key|sig))=|\bBearer )[^\s&;"]+`)
)

// RedactMessage removes the user and the query of a request, which a url.Error in err has added to the message.
func RedactMessage(message string, err error) string {
	if hasRequest(err) {
		return redactRequests(message)
	}
	return message
}

// hasRequest avoids errors.As, which would construct a stored error.
func hasRequest(err error) (found bool) {
	defer func() { _ = recover() }() // Unwrap of a nil pointer
	_, found = err.(*url.Error)
	return found || slices.ContainsFunc(unwrap(err), hasRequest)
}

func redactRequests(text string) string {
	return userInfo.ReplaceAllString(requestQuery.ReplaceAllString(text, "${1}"+redacted), "${1}"+redacted+"@")
}

func redactText(text string) string {
	return secretValue.ReplaceAllString(redactRequests(text), "${1}"+redacted)
}

func redactQuery(address string) string {
	if base, query, _ := strings.Cut(address, "?"); query != "" {
		return base + "?" + redacted
	}
	return address
}

func isCredential(name string) bool {
	return transportField.MatchString(name) || secretField.MatchString(name)
}

// redactField replaces the credentials in the JSON of a field, at any depth.
func redactField(name string, data []byte) ([]byte, error) {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	changed, err := json.Marshal(redactValue(value, isCredential(name)))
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
			value[name] = redactValue(field, isSecret || isCredential(name))
		}
	}
	return value
}
