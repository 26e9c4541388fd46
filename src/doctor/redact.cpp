#include "doctor/redact.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "base/text.h"
#include "doctor/spans.h"

namespace pgdba::doctor {

namespace {

// Bad passwords that a report consists of: taken out where they stand as passwords, not everywhere.
constexpr std::array<std::string_view, 10> kWords = {"postgres", "postgresql", "patroni",   "pgdba",   "admin",
                                                     "password", "replicator", "localhost", "primary", "false"};

std::string percent_encoded(std::string_view text) {
  std::string out;
  for (char c : text) {
    const bool plain = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
                       c == '_' || c == '.' || c == '~';
    out += plain ? std::string(1, c) : fmt::format("%{:02X}", static_cast<unsigned char>(c));
  }
  return out;
}

std::string with_marks(std::string_view text, std::string_view marked, char mark) {
  std::string out;
  for (char c : text) {
    if (marked.find(c) != std::string_view::npos) out += mark;
    out += c;
  }
  return out;
}

std::vector<Span> in_settings(std::string_view text) {
  std::vector<Span> out;
  find_named(text, out);
  find_urls(text, out);
  find_verifiers(text, out);
  return out;
}

}  // namespace

void Redactor::know(std::string_view secret) {
  for (const std::string& plain : {std::string(secret), percent_decode(secret)}) {
    if (plain.size() < kShortest || std::ranges::find(kWords, plain) != kWords.end()) continue;
    // As URLs, SQL, JSON and conninfo write it.
    for (std::string& spelled :
         std::vector<std::string>{plain, percent_encoded(plain), with_marks(plain, "'", '\''),
                                  with_marks(plain, "\"\\", '\\'), with_marks(plain, "'\\", '\\')}) {
      if (std::ranges::find(known_, spelled) == known_.end()) known_.push_back(std::move(spelled));
    }
  }
  std::ranges::stable_sort(known_, std::greater<>(), &std::string::size);
}

void Redactor::learn(std::string_view settings) {
  for (const Span& span : in_settings(settings)) {
    if (span.secret) know(settings.substr(span.begin, span.end - span.begin));
  }
}

std::string Redactor::settings(std::string_view text) const {
  return replace(text, in_settings(text));
}

std::string Redactor::log(std::string_view text) const {
  std::vector<Span> spans = in_settings(text);
  find_statements(text, spans);
  return replace(text, std::move(spans));
}

wire::JsonValue Redactor::json(const wire::JsonValue& value) const {
  if (const std::string* text = value.as_text()) return settings(*text);
  if (const auto* list = value.as_list()) {
    wire::JsonValue out = wire::JsonValue::list();
    for (const wire::JsonValue& item : *list) out.add(json(item));
    return out;
  }
  const auto* object = value.as_object();
  if (!object) return value;
  wire::JsonValue out = wire::JsonValue::object();
  for (const auto& [name, inner] : *object) {
    const bool hide = names_secret(name) && !inner.is_null() && !inner.as_boolean();
    out.set(settings(name), hide ? wire::JsonValue(kRemoved) : json(inner));
  }
  return out;
}

std::string Redactor::replace(std::string_view text, std::vector<Span> spans) const {
  for (const std::string& secret : known_) {
    for (size_t at = text.find(secret); at != std::string_view::npos; at = text.find(secret, at + secret.size()))
      spans.push_back({at, at + secret.size()});
  }
  std::ranges::sort(spans, {}, &Span::begin);
  std::string out;
  size_t done = 0;
  for (const Span& span : spans) {
    if (span.end <= done || span.end <= span.begin) continue;
    if (span.begin >= done) {
      out += text.substr(done, span.begin - done);
      out += kRemoved;
    }
    done = span.end;
  }
  return out += text.substr(done);
}

}  // namespace pgdba::doctor
