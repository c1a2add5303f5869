// The order of search results. References have nearly every word, and pages about the code answer few questions
// of users, so both rank below the guides.
{
  const reference = /^docs\/(README|codes|figures|glossary|reference)\b/;
  const background = /^(ARCHITECTURE|CHANGELOG|CONTRIBUTING|THREAT_MODEL|tests|docs\/(decisions|formats))\b/;
  const search = elasticlunr.Index.prototype.search;
  elasticlunr.Index.prototype.search = function (query, options) {
    const results = search.call(this, query, options);
    for (const result of results) {
      const url = window.search.doc_urls[result.ref];
      if (reference.test(url)) result.score *= 0.5;
      if (background.test(url)) result.score *= 0.2;
    }
    return results.sort((first, second) => second.score - first.score);
  };
}
