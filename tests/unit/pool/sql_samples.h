// SQL text for testing the scanner: examples of PostgreSQL's grammar, and a seeded generator.
#pragma once

#include <algorithm>
#include <cctype>
#include <map>
#include <random>
#include <sstream>
#include <string>
#include <vector>

namespace pgdba::pool::sql_samples {

inline std::vector<std::string> split_tokens(const std::string& text) {
  std::vector<std::string> tokens;
  std::istringstream stream(text);
  for (std::string token; stream >> token;) tokens.push_back(token);
  return tokens;
}

// Tokens are separated by spaces. E is an expression, Q a query, R an item of a FROM list, G an item of GROUP BY,
// W a window definition, T a type, N a name and F the name of a function.
inline const std::map<char, std::vector<std::string>> kGrammar = {
    {'S',
     {"Q",
      "Q ; Q",
      "call F ( E , E )",
      "explain Q",
      "explain verbose ( Q )",
      "explain ( analyze , format json ) Q",
      "explain analyze execute N ( E )",
      "execute N ( E )",
      "prepare N ( T ) as Q",
      "declare N cursor for ( Q )",
      "fetch forward 1 from N",
      "lock table N in share mode",
      "vacuum ( analyze ) N ( N )",
      "analyze N . N ( N )",
      "copy N ( N ) from stdin ( format csv , force_null ( N ) ) where E",
      "copy ( Q ) to stdout ( force_quote ( N ) )",
      "copy N . N ( N ) to '/dev/null' with ( header )",
      "insert into N . N ( N ) values ( E ) returning E , E",
      "insert into N as N ( N ) overriding system value ( Q )",
      "insert into N select from R on conflict ( N , ( E ) ) where E do update set ( N ) = row ( E ) where E",
      "insert into N select from N join N on E on conflict ( N ) do nothing",
      "insert into N select from N natural join N cross join N join N using ( N ) on conflict ( N ) do nothing",
      "insert into N select from N group by N returning N , E",
      "update N set ( N , N ) = ( E , E ) from R where E",
      "update N N set N [ E ] = E returning E",
      "delete from N using R , R where E",
      "with N as ( select ) delete from N using N , F ( ) as ( N T )",
      "merge into N using R on E when not matched and E then insert ( N ) values ( E )",
      "merge into N using N on case when N then E else E end when matched then update set ( N ) = ( Q )"}},
    {'Q',
     {"select E",
      "select all E , E as N",
      "select distinct E",
      "select distinct on ( E ) E",
      "select from R , R",
      "select E N from R where E",
      "values ( E , E )",
      "select from N group by G , G having E",
      "select from N group by distinct G order by E , E",
      "select order by E desc nulls first , E using < limit E offset E",
      "select offset ( E ) rows fetch first ( E ) rows only",
      "select fetch first F ( 1 ) rows only",
      "select fetch next ( E ) row only",
      "select fetch next F ( 1 ) row only",
      "select window N as ( W ) , N as ( W )",
      "with N ( N ) as ( Q ) , N ( N , N ) as materialized ( Q ) select E",
      "with recursive N ( N ) as not materialized ( Q ) cycle N set N using N , N ( N ) as ( Q ) table N",
      "with N as ( Q ) select from N , F ( E ) as ( N T )",
      "select group by G union all ( select N , E )",
      "( Q ) except ( Q )"}},
    {'R',
     {"N", "N N ( N )", "N . N as N ( N )", "only ( N )", "F ( E )", "lateral F ( E ) N ( N )", "( Q ) N ( N )",
      "F ( E ) with ordinality N ( N )", "F ( ) with ordinality as ( N T ) , F ( ) as ( N T )",
      "rows from ( F ( E ) as ( N T ) , F ( ) )", "N tablesample bernoulli ( E ) repeatable ( E )",
      "N tablesample system ( E )", "N tablesample F ( E )", "N join R on E",
      "N join ( Q ) N on true join ( Q ) N using ( N )", "N left outer join ( N cross join R ) on E",
      "N natural join R",
      "xmltable ( xmlnamespaces ( E as N ) , F ( ) passing F ( ) columns N T path F ( ) default F ( ) )",
      "xmltable ( ( E ) passing by value ( E ) columns N T path ( E ) )"}},
    {'G',
     {"E", "( )", "rollup ( E , E )", "cube ( ( E , E ) )", "grouping sets ( G , G )", "array [ N , E ]", "( N , E )"}},
    {'W',
     {"partition by E order by E", "partition by ( E ) order by ( E ) range ( E ) preceding", "rows ( E ) preceding",
      "rows F ( 1 ) preceding", "order by N range F ( 1 ) preceding", "N groups F ( 1 ) preceding",
      "order by N nulls first groups between F ( 1 ) preceding and ( E ) following"}},
    {'T',
     {"int", "N ( 3 )", "N . N ( 3 )", "character varying ( 3 )", "timestamp ( 3 ) with time zone", "numeric ( 3 , 1 )",
      "interval day to second ( 3 )", "interval second ( 3 )"}},
    {'E',
     {"F ( 1 )",
      "N",
      "1",
      "$1",
      "'f(1); -- '",
      "$q$ g(' $q$",
      "e'\\'h('",
      "( E )",
      "( Q )",
      "F ( E , N => E )",
      "F ( variadic E )",
      "N . F ( E )",
      "pg_catalog . lower ( E )",
      "N . lower ( E )",
      "count ( distinct E order by E )",
      "N + E",
      "N * E",
      "N | E",
      "- E",
      "N operator ( pg_catalog . + ) E",
      "operator ( - ) E",
      "not E",
      "N and E",
      "1 or E",
      "N is distinct from E",
      "N between F ( ) and E",
      "N not between symmetric F ( ) and ( E )",
      "N between asymmetric F ( ) and N",
      "N like F ( ) escape F ( )",
      "N not ilike ( E ) escape ( E )",
      "N ilike E",
      "N similar to E",
      "N in ( E )",
      "N = any ( E )",
      "exists ( Q )",
      "N at time zone ( E )",
      "N at time zone E",
      "N :: T",
      "cast ( E as T )",
      "N [ E : E ]",
      "array [ E ]",
      "( N ) . N",
      "case E when E then E else E end",
      "coalesce ( E , E )",
      "count ( * ) filter ( where E ) over ( W )",
      "F ( ) within group ( order by E )",
      "( N , N ) overlaps ( E , E )",
      "extract ( day from E )",
      "position ( F ( ) in F ( ) )",
      "substring ( E from E for E )",
      "substring ( N similar ( E ) escape E )",
      "overlay ( E placing E from E )",
      "trim ( both E from E )",
      "trim ( leading E )",
      "trim ( trailing E )",
      "collation for ( E )",
      "normalize ( E , nfc )",
      "xmlparse ( document E )",
      "xmlparse ( content ( E ) )",
      "xmlserialize ( content E as T )",
      "xmlroot ( E , version E )",
      "xmlroot ( N , version ( E ) )",
      "xmlelement ( name N , xmlattributes ( E as N ) , E )",
      "xmlexists ( F ( ) passing by ref F ( ) )",
      "xmlexists ( N passing by value F ( ) )",
      "xmlexists ( N passing ( E ) )"}}};

// Each rule once, in the shortest statement that can contain it. Only N and F remain to be replaced.
inline std::vector<std::vector<std::string>> grammar_examples() {
  const std::map<char, std::string> contexts = {{'S', "@"},
                                                {'Q', "@"},
                                                {'R', "select from @"},
                                                {'G', "select group by @"},
                                                {'W', "select count ( ) over ( @ )"},
                                                {'T', "select 1 :: @"},
                                                {'E', "select @"}};
  const std::map<std::string, std::string> shortest = {{"Q", "select"},  {"R", "F ( )"},
                                                       {"G", "F ( 1 )"}, {"W", "rows ( 1 ) preceding"},
                                                       {"T", "N ( 3 )"}, {"E", "F ( 1 )"}};
  std::vector<std::vector<std::string>> examples;
  for (const auto& [symbol, rules] : kGrammar) {
    for (const std::string& rule : rules) {
      std::string text;
      for (const std::string& token : split_tokens(rule))
        text += (shortest.contains(token) ? shortest.at(token) : token) + ' ';
      std::string statement = contexts.at(symbol);
      examples.push_back(split_tokens(statement.replace(statement.find('@'), 1, text)));
    }
  }
  return examples;
}

class Generator {
 public:
  // A part of the names is taken from `keywords`, unless it is empty. Some statements are not valid.
  Generator(unsigned seed, std::vector<std::string> keywords) : random_(seed), keywords_(std::move(keywords)) {}

  std::string statement() {
    text_.clear();
    expand('S', 0);
    return text_;
  }

 private:
  size_t below(size_t limit) { return random_() % limit; }

  void expand(char symbol, size_t depth) {
    const std::vector<std::string>& rules = kGrammar.at(symbol);
    const size_t choices = depth > 1 + below(3) ? (symbol == 'E' ? 7 : 1) : rules.size();
    for (const std::string& token : split_tokens(rules[below(choices)])) {
      if (token == "N" || token == "F")
        append(name());
      else if (token.size() == 1 && kGrammar.contains(token[0]))
        expand(token[0], depth + 1);
      else
        append(token.find_first_of("'$") == std::string::npos ? vary_case(token) : token);
    }
  }

  std::string name() {
    const bool keyword = !keywords_.empty() && below(4) == 0;
    const std::string plain = keyword ? keywords_[below(keywords_.size())] : "n" + std::to_string(below(1000));
    switch (below(24)) {
      case 0:
      case 1: return '"' + plain + '"';
      case 2: return '"' + vary_case(plain) + "\"\" (\"";
      case 3: return "U&\"" + plain + "\\0061\"";
      case 4: return "u&\"" + plain + "!0061\" uescape '!'";
      case 5: return plain + "\u00e9";
      case 6: return plain + "$1";
      default: return vary_case(plain);
    }
  }

  std::string vary_case(std::string word) {
    const size_t style = below(4);
    for (char& c : word) {
      if (style == 0 || (style == 1 && below(2) == 0))
        c = static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
    }
    return word;
  }

  void append(const std::string& token) {
    static constexpr const char* kGaps[] = {
        "\n", "\t", "\r\n  ", "\f", "/**/", " /* f( /* ' */ into */ ", " -- as\n", " --'(\r\n\n "};
    const auto is_punctuation = [](char c) { return std::string_view("()[],.|").find(c) != std::string_view::npos; };
    const bool may_touch = text_.empty() || is_punctuation(text_.back()) || is_punctuation(token[0]) ||
                           (text_.back() == '"') != (token[0] == '"');
    if (below(24) == 0)
      text_ += kGaps[below(std::size(kGaps))];
    else if (!may_touch || below(2) == 0)
      text_ += ' ';
    text_ += token;
  }

  std::mt19937 random_;
  std::vector<std::string> keywords_;
  std::string text_;
};

}  // namespace pgdba::pool::sql_samples
