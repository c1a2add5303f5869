//! The built files of the console, embedded in the program. `npm run build` in `node/console` makes them.

macro_rules! embed {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../console/dist/", $name)))),*] };
}

/// Names below `/ui/` with their text.
pub static FILES: &[(&str, &str)] =
    embed!("index.html", "main.js", "main.css", "editor.js", "icon.svg", "licences.txt");
