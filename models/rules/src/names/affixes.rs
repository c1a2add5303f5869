//! Legal forms, prefixes of ships and trading names, from evaluation version 5 on.
//!
//! The tables are model-labelled, and add to those of [`super::words`].

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::LazyLock;

use super::folded_name::{FoldedName, READ_CHARS_MAX};

/// Legal forms as folding leaves them, without `company` and `limited`. Longer ones come first.
const FORMS: &str = "federal state unitary enterprise,federal state budgetary institution,\
    federal state autonomous institution,federalnoe gosudarstvennoe unitarnoe predpriyatie,\
    federal state enterprise,state unitary enterprise,republican unitary enterprise,\
    unitary enterprise,autonomous non profit organization,autonomous non commercial organization,\
    public joint stock,open joint stock,closed joint stock,joint stock,free zone establishment,\
    free zone,individual entrepreneur,individualnyi predprinimatel,sole trader,sole proprietor,\
    sole proprietorship,sanayi ve ticaret,san ve tic,anonim sirketi,kabushiki kaisha,\
    spolka akcyjna,berhad,cjsc,dmcc,dooel,dwc,eireli,eirl,eood,fgbu,fgup,fkp,fop,fsbi,fsue,fz,\
    fzllc,ggmbh,gup,jlt,jscb,ksc,kscp,lda,limitada,mchj,nyrt,osoo,pjs,prjsc,psc,qpsc,qsc,sagl,\
    saog,sasu,sendirian,shpk,sirketi,spc,srls,sti,tbk,tnhh,vof,wll,\
    societe par actions simplifiee,societa a responsabilita limitata,sociedad limitada,\
    de capital variable,s de r l,sp k,spolka komandytowa,spolka jawna,akciova spolecnost,\
    godo kaisha,yugen kaisha,gufen youxian gongsi,youxian gongsi,perseroan terbatas,sh a,\
    in liquidation,en liquidation,en liquidacion,haftungsbeschrankt,unipessoal,unipersonal,smpc,\
    chtup,chup,ipjsc,mkao,mkooo,mkpao,njsc,obshchestvo,obschestvo,obshestvo,aktsionernoe,\
    aktsionernoye,akcionernoe,aktsionerne,otkrytoe,otkrytoye,zakrytoe,zakrytoye,publichnoe,\
    publichnoye,nepublichnoe,ogranichennoi,ogranichennoy,ogranichennoj,otvetstvennostyu,\
    otvetstvennostiu,otvetstvennostju,tovarishchestvo,tovarystvo";

/// Legal forms and kinds of firms that may also be words or names. They stay, and clear no firm.
pub const AMBIGUOUS_FORMS: &str = "ad ae ano bsc bt chvk cia cic cie dac dd ead ec ei ek epe est ev \
    ie ike ip kb kda ks ky nao nii npc npf npk npo npp ntc odo okb ou pat pc pe pmc \
    prat rl sac sapi sau sc sci sia sp spol sue too ulc asbl epp gie gk kdt mmc opc proprietary rup scrl \
    spv suarl";

/// Words that stand before or after the name of a ship.
const SHIP_WORDS: &str = "barge boat bulk bulker cargo carrier chemical container crude ferry fpso \
    fso fv gas imo lng lngc lpg motor mts mv my oil product products rv ship sv sy tanker \
    teplokhod trawler tug vessel vlcc yacht aframax ahts bateau buque catamaran containership \
    dredger drillship freighter fsru gemisi icebreaker kh lpgc mfv motonave motorschiff nave navio \
    navire osv panamax psv reefer ro roro schiff sudno suezmax sukhogruz superyacht tugboat ulcc";

/// The token between two names of one party.
pub const OTHER_NAME: &str = "aka";
const OTHER_NAME_MARKS: &str =
    "t/a,t/as,d/b/a,dba,o/a,c/o,f/k/a,fka,formerly,trading as,doing business as";

/// The legal forms by their first word.
static FORM_WORDS: LazyLock<HashMap<&str, Vec<Vec<&str>>>> = LazyLock::new(|| {
    let mut forms = HashMap::<_, Vec<_>>::new();
    for phrase in split_phrases(FORMS) {
        forms.entry(phrase[0]).or_default().push(phrase);
    }
    forms
});
static MARK_WORDS: LazyLock<Vec<Vec<&str>>> = LazyLock::new(|| split_phrases(OTHER_NAME_MARKS));

fn split_phrases(table: &str) -> Vec<Vec<&str>> {
    table.split(',').map(|phrase| phrase.split(' ').collect()).collect()
}

/// Returns the length of the first phrase with which the words begin.
fn find_phrase(phrases: &[Vec<&str>], words: &[impl AsRef<str>]) -> Option<usize> {
    let begins = |phrase: &&Vec<&str>| {
        phrase.len() <= words.len()
            && phrase.iter().zip(words).all(|(own, word)| own.eq_ignore_ascii_case(word.as_ref()))
    };
    phrases.iter().find(begins).map(Vec::len)
}

/// Removes a prefix such as `M/T`, and unifies marks such as `t/a`. Folding would make initials
/// of both.
pub fn replace_marks(name: &str) -> Cow<'_, str> {
    if name.len() > READ_CHARS_MAX {
        return name.into();
    }

    let mut words: Vec<&str> = name.split([' ', '(']).filter(|word| !word.is_empty()).collect();
    if let [prefix, next, ..] = words[..]
        && matches!(prefix.as_bytes(), [b'M' | b'm' | b'S' | b's' | b'F' | b'f', b'/', _])
        && next.contains(char::is_alphanumeric)
    {
        words.remove(0);
    }

    let mut at = 1;
    while at < words.len() {
        if let Some(length) = find_phrase(&MARK_WORDS, &words[at..]) {
            // At the end of a name, `Trading AS` is a trade and a legal form.
            if at + length < words.len() {
                words.splice(at..at + length, [OTHER_NAME]);
            }
        }
        at += 1;
    }
    words.join(" ").into()
}

/// Removes legal forms, unless the name has nothing else.
pub fn remove_forms(mut folded: FoldedName) -> FoldedName {
    // The pieces of a split word, and words of other scripts, may look like legal forms.
    let is_split = folded.tokens.len() > 2 && folded.tokens.iter().all(|token| token.len() <= 3);
    if is_split || folded.read.is_some() {
        return folded;
    }

    let mut kept = Vec::new();
    let mut rest = &folded.tokens[..];
    while let Some(token) = rest.first() {
        let form = FORM_WORDS.get(&**token).and_then(|phrases| find_phrase(phrases, rest));
        if form.is_none() {
            kept.push(token.clone());
        }
        rest = &rest[form.unwrap_or(1)..];
    }

    if !kept.is_empty() {
        folded.tokens = kept;
    }
    folded
}

/// Returns whether a word is the kind of a ship, a letter of its prefix, or its IMO number.
pub fn is_ship_word(word: &str) -> bool {
    let is_number = word.len() == 7 && word.bytes().all(|byte| byte.is_ascii_digit());
    is_number || ["m", "t", "v"].contains(&word) || SHIP_WORDS.split(' ').any(|own| own == word)
}
